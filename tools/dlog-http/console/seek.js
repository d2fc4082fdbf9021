// Moves a group's committed offsets, after a preview.

import { ROWS, address, post } from "./api.js";
import { h, refresh, tell } from "./dom.js";
import { count, offsetText, some, visible } from "./format.js";
import { dialog, field, table } from "./parts.js";
import { startOf } from "./start.js";

function effect({ from, to }) {
  if (from == null) return "its first offset";
  if (from === to) return "no change";
  return from > to ? `reads ${count(from - to)} again` : `skips ${count(to - from)}`;
}

async function preview(name, { topic, partition, to }) {
  const typed = to.trim();
  const start = (!/^-\d+$/.test(typed) && startOf(typed)) || { from: typed };
  const place = { name, topic, partition: start.partition ?? partition, to: start.from };
  const plan = await post(address("group/seek", { ...place, dry_run: true }));
  const { partitions } = plan;
  const rows = partitions.slice(0, ROWS).map((one) => [one.partition, offsetText(one.from), offsetText(one.to), effect(one)]);
  dialog("Reset these offsets?", [
    h("p", {}, `The group ${visible(name)} moves in ${some(partitions.length, "partition")} of ${topic}.`),
    table("Changes", ["Partition", "From", "To", "Effect"], rows),
    partitions.length > ROWS && h("p.quiet", {}, `These are the first ${ROWS}.`),
  ], "Reset", async () => {
    await post(address("group/seek", { ...place, planned: true }), plan);
    tell("The offsets are reset.");
    refresh();
  });
}

export const seek = (name, topics) => dialog("Reset offsets", [
  h("label", {}, "Topic", h("select", { name: "topic" }, topics.map((topic) => h("option", {}, topic)))),
  h("div.bar", {},
    field("To", "to", { required: true, placeholder: "earliest, latest, 1h ago or 3390" }),
    field("Partition", "partition", { type: "number", min: 0, placeholder: "all" })),
  h("p.quiet", {}, "Stop the group's consumers first."),
], "Preview", (said) => preview(name, said));
