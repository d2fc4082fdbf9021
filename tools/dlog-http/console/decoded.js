// Binary keys and values: the JSON of those that name a schema, and a readable form of other keys.

import { ask, segment } from "./api.js";
import { h } from "./dom.js";

// What one request may ask for.
const PLACES_MAX = 100;
const BYTES_MAX = 8 << 20;

const bytesOf = (field) => (field.base64 == null ? new TextEncoder().encode(field) : Uint8Array.from(atob(field.base64), (byte) => byte.charCodeAt(0)));
export const tag = (word) => h("span.tag", {}, word);

// A zero and an id of four bytes. Real ids are small, and 64-bit numbers have a zero there.
function looksFramed(record, part) {
  if (record[part] == null) return false;
  const [zero, high, ...rest] = bytesOf(record[part]).subarray(0, 5);
  return (zero === 0 && high === 0 && rest.length === 3 && rest.some(Boolean)) || record.headers.some(({ key }) => key === `__${part}_schema_id`);
}

export const hasSchema = (record) => looksFramed(record, "key") || looksFramed(record, "value");

// Gives each of these records that looks framed its `decoded` form, or the reason why it has none.
export async function decode(records, valueMax) {
  const waiting = records.filter(hasSchema);
  for (const record of waiting) record.decoded ??= {};
  while (waiting.length) {
    let bytes = 0;
    const fitting = waiting.findIndex((record, at) => (bytes += record.value_bytes ?? 0) > BYTES_MAX || at === PLACES_MAX);
    const some = waiting.splice(0, fitting < 0 ? PLACES_MAX : Math.max(fitting, 1));
    const at = some.map(({ partition, offset }) => `${partition}:${offset}`).join();
    const answer = await ask(`topics/${segment(some[0].topic)}/decoded`, { at, value_max: valueMax }).catch((error) => error);
    some.forEach((record, index) => {
      const found = answer.records?.[index];
      // The topic may have been created again since.
      record.decoded = found?.timestamp === record.timestamp ? found : { undecodable: answer.message ?? "The record is gone." };
    });
  }
}

// The record as it is shown: decoded, unless the user wants its bytes.
export const seen = (record) => (record.decoded?.topic && !record.showsBytes ? record.decoded : record);
export const failureOf = (record) => looksFramed(record, "value") && record.decoded?.undecodable;
export const schemaTag = (schema) => schema && tag(`${schema.type} ${schema.id ?? ""}`.trim());

// A key that is no text: as the big-endian number that Kafka's serializers write, or else in hex.
export function binaryKey(key) {
  if (!key || (key.base64 == null && !/^[\0-\x08\x0e-\x1f]/.test(key))) return null;
  const bytes = bytesOf(key);
  const hex = Array.from(bytes.subarray(0, 1000), (byte) => byte.toString(16).padStart(2, "0")).join("");
  const bits = 8 * bytes.length;
  const [form, text] = [32, 64].includes(bits) ? [`int${bits}`, String(BigInt.asIntN(bits, BigInt(`0x${hex}`)))] : ["hex", hex];
  return h("span", { title: `0x${hex}` }, tag(form), text);
}
