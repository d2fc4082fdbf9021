// The search for records: its conditions in a form, and the help for them.

import { h } from "./dom.js";
import { button, dialog, field } from "./parts.js";
import { START_FORMS } from "./start.js";

const FORMS = [
  ["key=ada", "The key is this text."],
  ["key^=user-", "The key begins with it."],
  ["header.trace", "There is a header of this name."],
  ["header.trace=7f2c", "It has this value. With ^= it begins with it."],
  ["value*=error", "The value contains this text."],
  ["/order/sum>60", "The value is JSON, and the field at this path compares so. Use = != < <= > or >=."],
  ['/zip="10115"', "In double quotes, it matches strings only."],
];

// A field for each condition, and an empty one for the next.
export const searchFields = (contains, where) => [
  field("Value has", "contains", { type: "search", value: contains }),
  [...where, ""].map((value, at) => field(at ? "And" : "Where", "where", { value, placeholder: at ? "" : "such as /sum>60" })),
];

// The search of a form as parameters of an address. Conditions move up into emptied fields.
export function searchOf(form) {
  const inputs = [...form.querySelectorAll("[name=where]")];
  const where = inputs.map((input) => input.value).filter((text) => text.trim());
  inputs.forEach((input, at) => { input.value = where[at] ?? ""; });
  return { contains: form.elements.contains.value, where };
}

const examples = (forms) => h("dl.pairs.examples", {}, forms.map(([form, means]) => [h("dt", {}, h("code", {}, form)), h("dd", {}, means)]));

export const searchHelp = () => button("Search help", () => dialog("Search help", [
  h("h3", {}, "Go to"), examples(START_FORMS),
  h("h3", {}, "Where"), examples(FORMS),
  h("p.quiet", {}, "Write one condition in each field. A record must meet all of them. The search sees only the stored bytes, so no fields of encrypted values, Avro or Protobuf."),
]), "plain");
