// A topic's settings. Those that were set come before those that have their defaults.

import { address, ask, may, request, segment } from "./api.js";
import { deleteTopic } from "./deletion.js";
import { h, refresh, tell } from "./dom.js";
import { age, bytes, visible } from "./format.js";
import { button, dialog, field, prose, state, table } from "./parts.js";
import { topicHead } from "./topics.js";

function meaning(key, value) {
  if (!/\.(ms|bytes)$/.test(key)) return "";
  if (value === "-1") return "no limit";
  if (!(value > 0)) return "";
  return key.endsWith(".ms") ? age(value / 1000) : bytes(Number(value));
}

const alter = async ({ name, id }, body, dry_run) =>
  (await request(address(`topics/${segment(name)}`, { id, dry_run }), { method: "PATCH", body })).json();

// These delete or hide records without another question.
const RISKS = [
  [/^(retention\.(ms|bytes)|cleanup\.policy)$/, "Records that this no longer keeps are deleted for good."],
  [/^kv\.partitioner$/, "A table hides keys in other partitions than this gives them. `dlog topic alter --dry-run` counts those."],
];

const UNLIMITED = ["-1", "unlimited"];

const deletion = ({ records, is_upper_bound }) => records === null
  ? "The records that this deletes can't be counted now."
  : `This deletes ${is_upper_bound ? "up to " : ""}${records.toLocaleString("en")} records.`;

async function preview(topic, key, value) {
  const change = { [key]: value };
  const { config, would_delete } = await alter(topic, change, true);
  // The node may know the setting by another name.
  const changed = Object.keys({ ...topic.config, ...config }).filter((one) => !one.startsWith("inherited.") && config[one] !== topic.config[one]);
  const shown = (one, text = "default") => [h("code", {}, visible(text)), meaning(one, text) && ` (${meaning(one, text)})`];
  const line = (one) => h("p", {}, h("code", {}, one), ": ", shown(one, topic.config[one]), " → ", shown(one, config[one]));
  const risk = RISKS.find(([keys]) => changed.some((one) => keys.test(one) && !UNLIMITED.includes(config[one])));
  const warning = [would_delete && deletion(would_delete), risk?.[1]].filter(Boolean).join(" ");
  const lines = changed.length ? changed.map(line) : h("p", {}, h("code", {}, key), " has this value already.");
  dialog("Change this setting?", [lines, Boolean(warning) && h("p.bad", {}, prose(warning))], "Change", async () => {
    await alter(topic, change);
    tell("Changed.");
    refresh();
  });
}

const edit = (topic, key) => dialog(key ? `Edit ${key}` : "Add a setting", [
  !key && field("Setting", "key", { required: true }),
  field("Value", "value", { value: topic.config[key] }),
  h("p.quiet", {}, "Units such as 7d and 10GiB work. An empty value restores the default."),
], "Preview", (said) => preview(topic, key ?? said.key.trim(), said.value.trim()));

function rows(topic) {
  const { config, config_defaults: defaults, config_notes: notes = {}, config_inherited: inherited = [] } = topic;
  const isSet = (key) => Boolean(defaults) && !defaults.includes(key);
  const keys = Object.keys(config).filter((key) => !key.startsWith("inherited."));
  return keys.sort((a, b) => isSet(b) - isSet(a)).map((key) => [
    h("code", {}, key),
    [h(isSet(key) ? "code.set" : "code", {}, visible(config[key])), notes[key] && h("small.note", {}, notes[key])],
    h("span.quiet", {}, meaning(key, config[key])),
    inherited.includes(key) ? h("span.quiet", {}, "inherited") : isSet(key) ? state("set", "set here") : defaults && h("span.quiet", {}, "default"),
    may("admin", topic.name) && h("button.plain", { type: "button", "aria-label": `Edit ${key}`, onclick: () => edit(topic, key) }, "Edit"),
  ]);
}

export const settings = (_, name) => ({
  title: name,
  every: () => null,
  load: () => ask(`topics/${segment(name)}`),
  draw: (topic) => [
    topicHead(name, "Settings"),
    table("Settings", ["Setting", "Value", "Meaning:extra", "Source:short.extra", "Change:short.unnamed"], rows(topic)),
    may("admin", name) && h("p.foot", {}, button("Add a setting", () => edit(topic)),
      button("Delete this topic", () => deleteTopic(name).catch((error) => tell(error.message)))),
  ],
});
