// One record: its row, all of it when the row is opened, and the form that sends one.

import { address, ask, may, post, segment } from "./api.js";
import { columnCells } from "./columns.js";
import { binaryKey, decode, failureOf, hasSchema, schemaTag, seen, tag } from "./decoded.js";
import { h, redraw, refresh, tell } from "./dom.js";
import { bytes, hex, moment, second, visible, zone } from "./format.js";
import { drawJson, linesOf } from "./json.js";
import { button, copy, dialog, field, prose, queueLink } from "./parts.js";

// Bytes of a value in a row, and in an opened one.
export const ROW_BYTES = 400;
const OPEN_BYTES = 65536;
// The header of records with end-to-end encryption.
const ENVELOPE = "dlog-envelope";
// The header with the time of a delayed job.
const DELIVER_AT = "dlog.deliver.at";
// The header in which a dead letter names its queue.
const DEAD_IN = "__dlq.errors.group";

const text = (value) => (typeof value === "string" ? value : value.base64);
const pathOf = (record) => `topics/${segment(record.topic)}/records/${record.partition}/${record.offset}`;
const isEncrypted = (record) => record.headers.some((header) => header.key === ENVELOPE);

// The beginning of a key or value. Bytes that aren't text are in base64.
function shown(value, most) {
  if (!value) return tag(value == null ? "null" : "empty");
  return [value.base64 != null && tag("base64"), visible(text(value).slice(0, most)), text(value).length > most && "…"];
}

// The beginning of a value that has only been read in part.
export const valueOf = (record) => (isEncrypted(record) ? tag("encrypted") : [shown(record.value, ROW_BYTES), record.value_bytes > ROW_BYTES && text(record.value).length <= ROW_BYTES && "…"]);

export const shownKey = ({ key, key_schema: schema }, most) => binaryKey(key) ?? [schemaTag(schema), shown(key, most)];

const isEditable = (value) => value == null || (typeof value === "string" && value.length <= OPEN_BYTES && value[0] !== "\0");

const AS_IT_WAS = { placeholder: "as in the first record" };

// The attributes of a one-line field that begins with a part of the first record.
const filled = (value) => (isEditable(value) && !/[\r\n]/.test(value) ? { value } : AS_IT_WAS);

// The fields for headers, and a function that reads them.
function headerFields(headers) {
  const readers = new Map();
  const line = (model) => {
    const [name, value] = [["name", model.key], ["value", model.value]].map(([part, content]) =>
      h("input", { "aria-label": `Header ${part}`, placeholder: part, autocomplete: "off", spellcheck: "false", ...filled(content) }));
    const isNull = h("input", { type: "checkbox" });
    const element = h("div.header", {}, name, value, h("label.check", {}, isNull, "null"), button("Remove", () => { readers.delete(element); element.remove(); add.focus(); }, "plain"));
    const before = [name.value, value.value];
    readers.set(element, () => {
      const key = name.value === before[0] ? model.key : name.value;
      if (key == null && value.value) throw new Error(`The header with the value “${value.value}” needs a name.`);
      return key == null ? [] : { key, value: isNull.checked ? null : value.value === before[1] ? model.value : value.value };
    });
    return element;
  };
  const add = button("Add a header", () => {
    add.before(line({ value: "" }));
    add.previousSibling.firstChild.focus();
  }, "plain");
  return [h("div.headers", {}, headers.map(line), add), () => [...readers.values()].flatMap((read) => read())];
}

// Opens the form, filled with `model` to send that again.
export function send(topic, model = { key: null, value: "", headers: [] }) {
  const { value, ...hint } = isEditable(model.value) ? { value: model.value } : AS_IT_WAS;
  const [headers, readHeaders] = headerFields(model.headers);
  const box = dialog(`Send a record to ${topic}`, [
    h("label", {}, "Value", h("textarea", { name: "value", spellcheck: "false", ...hint }, value)),
    h("div.bar", {},
      field("Key", "key", { placeholder: "none", ...filled(model.key) }),
      field("Partition", "partition", { type: "number", min: 0, value: model.partition, placeholder: "by its key" })),
    headers,
    h("label.check", {}, h("input", { type: "checkbox", name: "tombstone" }), "A tombstone: null in place of the value"),
  ], "Send", async (said) => {
    // Fields change line breaks, so what wasn't edited is sent as it was read.
    const { results: [at] } = await post(`topics/${segment(topic)}/records`, {
      key: said.key === before.get("key") ? model.key : said.key || null,
      value: said.tombstone ? null : said.value === before.get("value") ? model.value : said.value,
      headers: readHeaders(),
      partition: said.partition ? Number(said.partition) : undefined,
    });
    tell(`Sent: partition ${at.partition}, offset ${at.offset}, on the disks of a majority.`);
    refresh();
  });
  const before = new FormData(box.querySelector("form"));
}

export async function toggle(record) {
  if (record.value_bytes > ROW_BYTES && !record.longer && !isEncrypted(record)) record.longer = (await ask(pathOf(record), { value_max: OPEN_BYTES })).value;
  if (!record.isOpen && hasSchema(record)) await decode([record], OPEN_BYTES);
  record.isOpen = !record.isOpen;
}

const safely = (act) => () => act().catch((error) => tell(error.message));

// An opened record's value, and the name of the button for its other form, if it has one.
function valueView(record, value, isCut) {
  // Each form of the record has its own lines.
  const form = seen(record);
  if (value?.base64) return record.isOther ? [hex(value.base64), "Show as base64"] : [shown(value, Infinity), "Show as hex"];
  form.lines ??= (typeof value === "string" && !isCut && linesOf(value)) || false;
  if (form.lines && !record.isOther) return [drawJson(form.lines), "Show as it is"];
  return [shown(value, Infinity), form.lines && "Show indented"];
}

function details(record) {
  const { topic, partition, offset } = record;
  const form = seen(record);
  const [value, isCut] = [form.longer ?? form.value, form.value_bytes > OPEN_BYTES];
  const schema = record.decoded?.value_schema;
  const [view, otherForm] = valueView(record, value, isCut);
  const pair = (name, content) => [h("dt", {}, name), h("dd", {}, content)];
  const isPlain = !isEncrypted(record);
  const queue = record.headers.find((header) => header.key === DEAD_IN)?.value;
  const asTime = ({ key, value }) => key === DELIVER_AT && /^\d{1,15}$/.test(value) && h("span.quiet", {}, ` (${second(Number(value))} ${zone()})`);
  const headerValue = (header) => (header.key === ENVELOPE ? tag("envelope") : [shown(header.value, 2000), asTime(header)]);
  return h("div.details", {},
    isPlain
      ? h("pre", { tabindex: 0 }, view)
      : h("p", {}, prose(`The producer has encrypted this record. Read it with \`dlog consume ${topic} --decrypt-with FILE --trust PUBLIC\`.`)),
    isPlain && isCut && h("p.quiet", {}, `These are the first ${bytes(OPEN_BYTES)} of ${bytes(form.value_bytes)}. The download has all.`),
    failureOf(record) && h("p.bad", {}, visible(`It seems to have a schema, but isn't decoded: ${failureOf(record)}`)),
    h("dl.pairs", {},
      pair("Time", new Date(record.timestamp).toJSON() ?? record.timestamp),
      pair("Key", shownKey(form, 2000)),
      schema && pair("Schema", [schemaTag(schema), schema.message && visible(schema.message)]),
      record.headers.map((header) => pair("Header", [shown(header.key, 200), " = ", headerValue(header)]))),
    h("div.actions", {},
      isPlain && otherForm && button(otherForm, () => { record.isOther = !record.isOther; redraw(); }, "plain"),
      (schema || record.decoded?.key_schema) && button(record.showsBytes ? "Show decoded" : "Show the bytes", () => { record.showsBytes = !record.showsBytes; redraw(); }, "plain"),
      isPlain && value && !isCut && button("Copy", () => copy(text(value)), "plain"),
      value && h("a", { href: `v1/${pathOf(record)}/value`, download: `${topic}-${partition}-${offset}` }, "Download"),
      // Readers would refuse a copy of an encrypted record as a replay.
      isPlain && !queue && may("write", topic) && button("Send again", safely(async () => send(topic, await ask(pathOf(record)))), "plain"),
      // A copy of a dead letter would run nothing.
      typeof queue === "string" && h("span", {}, "Retry it in the queue ", queueLink(queue)),
      h("a", { href: address(`#/topics/${segment(topic)}/records`, { partition: String(partition), from: String(offset), open: 1 }) }, "Link")));
}

export function row(record, columns) {
  const form = seen(record);
  const value = () => [schemaTag(form.value_schema), failureOf(record) && tag("not decoded"), shown(form.value, ROW_BYTES)];
  return h("li", { "data-key": `${record.partition}/${record.offset}` },
    h("button.record", { type: "button", "aria-expanded": String(Boolean(record.isOpen)), onclick: safely(() => toggle(record).then(redraw)) },
      h("span.quiet", {}, moment(record.timestamp)),
      h("span.quiet", {}, `${record.partition} / ${record.offset}`),
      h("code.key", {}, record.key == null ? "–" : shownKey(form, 100)),
      columns.length && !isEncrypted(record) ? columnCells(form, columns)
        : h("code.text", {}, isEncrypted(record) && record.value != null ? tag("encrypted") : value()),
      h("span.quiet.size", {}, bytes(record.value_bytes))),
    record.isOpen && details(record));
}
