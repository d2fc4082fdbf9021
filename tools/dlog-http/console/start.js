// The field "Go to": turns what people type into a `from` of the HTTP API, and back.

import { h } from "./dom.js";
import { field } from "./parts.js";

export const START_FORMS = [
  ["3390", "This offset, in each chosen partition."],
  ["2 / 3390", "This offset of partition 2."],
  ["14:05", "This time of today."],
  ["2026-03-01 14:05", "This day and time, in your time zone unless it ends with Z or an offset like +02:00."],
  ["90m ago", "An age in s, m, h or d."],
  ["@1772373900000", "Milliseconds since 1970."],
];
const SUGGESTED = ["5m ago", "1h ago", "1d ago"];

const TIME = /^(\d{4}-\d\d-\d\d)?[ T]?(?:(\d\d?)(:\d\d(?::\d\d(?:\.\d+)?)?) ?(Z|[+-]\d\d:\d\d)?)?$/i;
const AGE = /^-?((?:\d+ ?(?:ms|s|min|m|h|d) ?)+)(?:ago)?$/;
// A position in several partitions, as the API returns it.
const CURSOR = /^\d+:\d+(,\d+:\d+)*(,\*)?(@\d+)?$/;

function timeOf(text) {
  const found = TIME.exec(text);
  if (!found) return null;
  const [, day = new Date().toLocaleDateString("sv"), hour = "0", rest = ":00", zone = ""] = found;
  // Browsers would take February 30 for a day in March.
  const exists = new Date(day).toJSON()?.startsWith(day);
  return exists ? new Date(`${day}T${hour.padStart(2, "0")}${rest}${zone.toUpperCase()}`).toJSON() : null;
}

// The parameters of an address for this text; null if it has none of the forms. A time goes there
// in UTC, so that a shared link means the same everywhere.
export function startOf(typed) {
  const text = typed.trim();
  const offset = /^(?:(\d+) ?\/ ?)?(\d+|\d{1,3}(?:,\d{3})+)$/.exec(text);
  if (offset) return { from: offset[2].replaceAll(",", ""), ...(offset[1] && { partition: offset[1] }) };
  const age = AGE.exec(text)?.[1].replaceAll("min", "m").replaceAll(" ", "");
  if (age) return { from: `@-${age}` };
  const time = timeOf(text);
  if (time) return { from: `@${time}` };
  return text.startsWith("@") ? { from: text } : null;
}

// What the field shows for the `from` of an address.
export function startText(from) {
  if (from === "earliest") return "";
  if (from.startsWith("@-")) return `${from.slice(2)} ago`;
  const time = new Date(/^@\d{4}-.*Z$/.test(from) ? from.slice(1) : NaN);
  if (!time.toJSON()) return from;
  const fraction = time.getMilliseconds() ? time.toJSON().slice(-5, -1) : "";
  return time.toLocaleString("sv") + fraction;
}

// Whether `from` is an offset, which means something else in each partition.
export const isOffset = (from) => /^\d+$/.test(from) || CURSOR.test(from);

export const startField = (from) => [
  field("Go to a time or an offset", "start", { value: startText(from), placeholder: "14:05, 1h ago or 3390", list: "starts" }, "start"),
  h("datalist", { id: "starts" }, SUGGESTED.map((value) => h("option", { value }))),
];
