// The keys of a table. Every write names the revision that the user saw, so it overwrites nothing else.

import { ask, may, request, segment } from "./api.js";
import { binaryKey } from "./decoded.js";
import { h, redraw, refresh, tell } from "./dom.js";
import { moment, offsetText, some, visible } from "./format.js";
import { drawJson, linesOf } from "./json.js";
import { button, dialog, empty, field, here, table } from "./parts.js";
import { topicHead } from "./topics.js";

const ROWS = 50;
const SHOWN_CHARACTERS = 200;

// Bytes that aren't UTF-8 come as { base64 }.
const isText = (bytes) => typeof bytes === "string";
const escapeByte = (byte) => `%${byte.charCodeAt(0).toString(16).padStart(2, "0")}`;
const encoded = (key) => (isText(key) ? segment(key) : [...atob(key.base64)].map(escapeByte).join(""));

function shown(bytes) {
  const text = isText(bytes) ? bytes : `base64:${bytes.base64}`;
  return h("code", {}, visible(text.slice(0, SHOWN_CHARACTERS)), text.length > SHOWN_CHARACTERS && "…");
}

async function write(name, key, method, entry, raw) {
  // A browser would resolve these in the path.
  if (key === "." || key === "..") throw new Error("Use `dlog kv` for this key.");
  const headers = entry ? { "if-match": entry.etag } : { "if-none-match": "*" };
  await request(`topics/${segment(name)}/keys/${encoded(key)}`, { method, headers, raw });
  tell(method === "PUT" ? "Saved." : "Deleted.");
  refresh();
}

function edit(name, entry) {
  const value = h("textarea", { name: "value", spellcheck: "false" }, entry?.value);
  dialog(entry ? "Edit a key" : "Add a key",
    [entry ? h("p", {}, shown(entry.key)) : field("Key", "key", { required: true }), h("label", {}, "Value", value)],
    "Save", ({ key }) => write(name, entry?.key ?? key, "PUT", entry, value.value));
}

const remove = (name, entry) =>
  dialog("Delete this key?", h("p", {}, shown(entry.key)), "Delete", () => write(name, entry.key, "DELETE", entry));

// A text area would change carriage returns, and a put drops headers.
const isEditable = ({ value, headers }) => isText(value) && !value.includes("\r") && !headers.length;

// The opened values by their ETag and partition, each with its lines if it is JSON.
const opened = new Map();

function valueCell({ value, etag, partition }) {
  const id = `${partition} ${etag}`;
  const onclick = () => {
    if (!opened.delete(id)) opened.set(id, isText(value) && linesOf(value));
    redraw();
  };
  const whole = () => (opened.get(id) ? drawJson(opened.get(id)) : visible(isText(value) ? value : `base64:${value.base64}`));
  return [
    h("button.cut", { type: "button", "aria-label": value === "" && "An empty value", "aria-expanded": String(opened.has(id)), onclick }, shown(value)),
    opened.has(id) && h("div.details", {}, h("pre", { tabindex: 0 }, whole())),
  ];
}

const row = (name) => (entry) => [
  binaryKey(entry.key) ?? shown(entry.key), valueCell(entry), offsetText(entry.revision), moment(entry.timestamp),
  may("write", name) && [
    isEditable(entry) && [button("Edit", () => edit(name, entry), "plain"), " · "],
    button("Delete", () => remove(name, entry), "plain"),
  ],
];

export function keys({ prefix = "", after = "" }, name) {
  const oninput = ({ target }) => location.replace(here({ prefix: target.value, after: "" }));
  // `after` is encoded already, since it may have any bytes.
  const query = `values&read=committed&limit=${ROWS}&prefix=${segment(prefix)}&after=${after}`;
  return {
    title: name,
    every: () => 1000,
    load: () => ask(`topics/${segment(name)}/keys?${query}`),
    draw: ({ entries, next, topic_id: id, misplaced }) => [
      topicHead(name, "Keys"),
      h("div.bar", {},
        field("Prefix", "prefix", { type: "search", value: prefix, oninput }),
        may("write", name) && button("Add a key", () => edit(name))),
      entries.length
        ? table("Keys", ["Key:name.key", "Value:wide-cell", "Revision:number.extra", "Written:moment.extra", "Change:number"],
          entries.map((entry) => row(name)({ ...entry, etag: `"${entry.revision}@${id}"` })))
        : empty(prefix ? "No key has this prefix." : "This table has no keys."),
      misplaced > 0 && h("p.bad", {}, `Left out, because of a wrong partition: ${some(misplaced, "key")}.`),
      (after || next) && h("p.foot", {},
        after && h("a", { href: here({ after: "" }) }, "First page"),
        next && h("a", { href: here({ after: encoded(next) }) }, "Next page")),
    ],
  };
}
