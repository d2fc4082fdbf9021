// Plots of the nodes' samples: charts with axes, and small ones for the rows of a table.

import { h } from "./dom.js";
import { age } from "./format.js";

const [WIDTH, HEIGHT] = [200, 40];
// The samples of five minutes. A plot is at least this wide.
const SAMPLES_MIN = 30;

// The top of a scale: a round number, with a round half, that none of the values exceeds.
function scaleTop(values) {
  const most = Math.max(...values, 0) || 10;
  const unit = 10 ** Math.floor(Math.log10(most));
  const top = [1, 2, 3, 4, 6, 8, 10].find((step) => step * unit >= most) * unit;
  return top < 10 && values.every((value) => !(value % 1)) ? top + (top % 2) : top;
}

// Draws values from 0 to `top`, the newest at the right. Each is a step as wide as its time, so one
// between gaps (null) is a column. All but the newest `complete` lack the figures of some node.
function plot(values, top, complete = values.length) {
  const places = Math.max(SAMPLES_MIN, values.length);
  const x = (at) => (((at + places - values.length) / places) * WIDTH).toFixed(1);
  const y = (value) => (HEIGHT * (1 - value / top)).toFixed(1);
  const steps = (from, to, kind) => {
    let [line, area] = ["", ""];
    for (let at = from; at < to; at += 1) {
      if (values[at] == null) continue;
      const [left, right, level] = [x(at), x(at + 1), y(values[at])];
      const before = at === 0 ? level : y(values[at - 1] ?? 0);
      line += at === from || values[at - 1] == null ? `M${left},${before}` : "";
      line += `V${level}H${right}${values[at + 1] === null ? `V${HEIGHT}` : ""}`;
      area += `M${left},${HEIGHT}V${level}H${right}V${HEIGHT}Z`;
    }
    return [h(`path.area.${kind}`, { d: area }), h(`path.${kind}`, { d: line })];
  };
  const whole = Math.max(0, values.length - complete);
  return h("svg", { viewBox: `0 0 ${WIDTH} ${HEIGHT}`, preserveAspectRatio: "none", "aria-hidden": "true" },
    h("path.grid", { d: `M0,0H${WIDTH}M0,${HEIGHT / 2}H${WIDTH}` }), h("path.axis", { d: `M0,${HEIGHT}H${WIDTH}` }),
    steps(0, whole, "partial"), steps(whole, values.length, "whole"));
}

// A column of a table with one plot for each row. All have one scale, which the heading names.
export function plotColumn(rows, shown) {
  const top = scaleTop(rows.flat());
  return { column: `Last 5 min, 0–${shown(top)}:spark.extra`, cells: rows.map((values) => plot(values, top)) };
}

// One series of /v1/recent with its newest and its highest value.
export function chart(name, recent, series, shown) {
  const values = recent[series];
  const [top, measured] = [scaleTop(values), values.filter((value) => value != null)];
  const span = age(Math.max(SAMPLES_MIN, values.length) * recent.every_seconds);
  const labels = (kind, texts) => h(`div.${kind}`, {}, texts.map((text) => h("span", {}, text)));
  return h("div.card", {}, h("dt", {}, name),
    h("dd.latest", {}, h("span.value", {}, shown(values.at(-1))),
      h("small", {}, measured.length ? `peak ${shown(Math.max(...measured))}` : "nothing measured yet")),
    h("dd.chart", {}, labels("levels", [shown(top), shown(top / 2), "0"]),
      plot(values, top, series === "lag" ? values.length : recent.complete), labels("times", [`${span} ago`, "now"])));
}
