// Fields of JSON values as columns of the records.

import { h } from "./dom.js";
import { visible } from "./format.js";
import { button, dialog, field, here } from "./parts.js";

// The most bytes of a value that are fetched for its fields.
export const COLUMN_BYTES = 16384;
const COLUMNS_MAX = 8;
const SUGGESTED_MAX = 24;

// The paths in an address, such as "/order/sum,/zip".
export const columnsOf = ({ columns = "" }) =>
  columns.split(",").map((path) => path.trim().replace(/^\/?(?=.)/, "/")).filter(Boolean).slice(0, COLUMNS_MAX);

// Numbers keep all their digits where the browser tells their text.
const exact = (_, value, { source } = {}) => (typeof value === "number" && source ? JSON.rawJSON(source) : value);
const isNested = (value) => value !== null && typeof value === "object" && !JSON.isRawJSON?.(value);

function parsed(record) {
  try { return (record.parsed ??= JSON.parse(record.value, exact)); } catch { return undefined; }
}

function cell(record, path) {
  if (record.value_bytes > COLUMN_BYTES) return h("span.tag", {}, "too long");
  const names = path.split("/").slice(1).map((name) => name.replaceAll("~1", "/").replaceAll("~0", "~"));
  const value = names.reduce((at, name) => (isNested(at) && Object.hasOwn(at, name) ? at[name] : undefined), parsed(record));
  if (value === undefined) return h("span.quiet", {}, "–");
  return visible((typeof value === "string" ? value : JSON.stringify(value)).slice(0, 200));
}

export const columnNames = (paths) => h("span.columns", {}, paths.map((path) => h("span", {}, visible(path))));
export const columnCells = (record, paths) => h("span.columns.text", {}, paths.map((path) => h("code", {}, cell(record, path))));

function pathsIn(value, path = "", depth = 0) {
  if (!isNested(value) || Array.isArray(value) || depth === 3) return path ? [path] : [];
  return Object.keys(value).flatMap((name) => pathsIn(value[name], `${path}/${name.replaceAll("~", "~0").replaceAll("/", "~1")}`, depth + 1));
}

// `sample` fetches some whole records, since rows may have only the beginnings of their values.
export const chooseColumns = (paths, sample) => button("Columns", async () => {
  const records = await sample().catch(() => []);
  const found = [...new Set([...paths, ...records.flatMap((record) => pathsIn(parsed(record)))])];
  const offered = found.filter((path) => !path.includes(",")).slice(0, SUGGESTED_MAX);
  const box = (path) => h("label.check", {}, h("input", { type: "checkbox", name: path, checked: paths.includes(path) }), h("code", {}, visible(path)));
  dialog("Columns", [
    h("p.quiet", {}, `Choose up to ${COLUMNS_MAX} fields of JSON values. Without any, rows show the value's beginning.`),
    h("div.checks", {}, offered.map(box)),
    field("Other fields", "more", { placeholder: "such as /order/sum, /zip" }),
  ], "Show", ({ more, ...chosen }) => location.assign(here({ columns: [...Object.keys(chosen), more].filter(Boolean).join() })));
});
