// A topic's settings. Those that were set come before those that have their defaults.

import { ask, may, segment } from "./api.js";
import { h } from "./dom.js";
import { age, bytes, visible, word } from "./format.js";
import { command, state, table } from "./parts.js";
import { topicHead } from "./topics.js";

function meaning(key, value) {
  if (!/\.(ms|bytes)$/.test(key)) return "";
  if (value === "-1") return "no limit";
  if (!(value > 0)) return "";
  return key.endsWith(".ms") ? age(value / 1000) : bytes(Number(value));
}

// Nodes of version 0.2 don't name the defaults, and then nothing is marked.
function rows({ config, config_defaults: defaults, config_notes: notes = {} }) {
  const isSet = (key) => Boolean(defaults) && !defaults.includes(key);
  return Object.keys(config).sort((a, b) => isSet(b) - isSet(a)).map((key) => [
    h("code", {}, key),
    [h(isSet(key) ? "code.set" : "code", {}, visible(config[key])), notes[key] && h("small.note", {}, notes[key])],
    h("span.quiet", {}, meaning(key, config[key])),
    isSet(key) ? state("set", "set here") : defaults && h("span.quiet", {}, "default"),
  ]);
}

export const settings = (_, name) => ({
  title: name,
  every: () => null,
  load: () => ask(`topics/${segment(name)}`),
  draw: (topic) => [
    topicHead(name, "Settings"),
    table("Settings", ["Setting", "Value", "That is:extra", "Source:short.extra"], rows(topic)),
    may("admin", name) && [h("h2", {}, "Change a setting"), command(`dlog topic alter ${word(name)} --config retention.ms=7d --dry-run`)],
  ],
});
