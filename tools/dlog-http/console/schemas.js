// The subjects of the schema registry, their versions and their texts.

import { ROWS, address, request, segment } from "./api.js";
import { h } from "./dom.js";
import { count, visible } from "./format.js";
import { button, choice, command, copy, empty, figure, finder, heading, here, pager, table } from "./parts.js";

const ask = async (path, parameters) => (await request(address(path, parameters), { root: "" })).json();
const link = (subject, version) => h("a", { href: address(`#/schemas/${segment(subject)}`, { version }) }, visible(subject));

export const subjects = (query) => ({
  title: "Schemas",
  every: () => 10000,
  load: () => ask("subjects"),
  draw(all) {
    const { contains = "", skip = 0 } = query;
    const found = all.filter((subject) => subject.toLowerCase().includes(contains.toLowerCase()));
    const rows = found.slice(Number(skip) || 0).slice(0, ROWS).map((subject) => [link(subject)]);
    const none = all.length ? empty(`No subject has “${contains}” in its name`) : empty("There are no schemas yet",
      h("p.quiet", {}, "Serializers register theirs at this address. Or add a file:"), command("dlog schema add TOPIC-value FILE"));
    return [
      heading("Schemas"),
      all.length > 0 && finder("subject", query),
      rows.length ? table("Subjects", ["Subject:name"], rows) : none,
      pager(query, { rows, total: found.length }, {}),
    ];
  },
});

// Indents JSON of one line. Parsing it would round large numbers.
function indented(text) {
  let level = 0;
  const line = () => `\n${"  ".repeat(Math.min(Math.max(level, 0), 20))}`;
  return text.includes("\n") ? text : text.replace(/"(?:[^"\\]|\\.)*"|\{\}|\[\]|[{[\]},:] */g, (token) => {
    const sign = token.trim();
    if (sign === "{" || sign === "[") return (level += 1, sign + line());
    if (sign === "}" || sign === "]") return (level -= 1, line() + sign);
    return { ",": sign + line(), ":": ": " }[sign] ?? token;
  });
}

export const subject = (query, name) => ({
  title: name,
  every: () => 10000,
  load: () => Promise.all([
    ask(`subjects/${segment(name)}/versions/${segment(query.version ?? "latest")}`),
    ask(`subjects/${segment(name)}/versions`),
    ask(`config/${segment(name)}`, { defaultToGlobal: true }),
  ]),
  draw: ([{ version, id, schemaType, schema, references }, versions, config]) => [
    heading(visible(name), button("Copy schema", () => copy(schema))),
    h("div.bar", {}, choice("Version", version, versions.toReversed().map((number) => [number]), (chosen) => location.assign(here({ version: chosen })))),
    h("dl.figures", {}, figure("Id", String(id)), figure("Type", schemaType), figure("Versions", count(versions.length)),
      figure("Compatibility", config.compatibilityLevel.toLowerCase().replace("_", " "))),
    h("div.details", {}, h("pre.schema", { tabindex: 0, role: "group", "aria-label": "Schema" },
      (schemaType === "PROTOBUF" ? schema : indented(schema)).split(/\r?\n/).map((line) => visible(line.replaceAll("\t", "  "))).join("\n"))),
    references && table("References", ["Reference:name", "Subject:name", "Version:number"],
      references.map((one) => [visible(one.name), link(one.subject, one.version), one.version])),
  ],
});
