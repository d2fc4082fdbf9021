// The nodes, and draining one.

import { ask, hasRole, known, post, segment } from "./api.js";
import { h, refresh, tell } from "./dom.js";
import { bytes, count, milliseconds, some } from "./format.js";
import { button, dialog, heading, state, table } from "./parts.js";

// The button that drains or undrains a node. It shows the dry run first.
function change({ name, state, alive }) {
  const verb = { active: "Drain", draining: "Undrain" }[state];
  const path = `nodes/${segment(name)}/${verb?.toLowerCase()}`;
  const confirm = ({ steps }) => dialog(`${verb} ${name}?`, [
    h("p", {}, verb === "Drain" ? `${name} hands over ${some(steps.length, "leadership")} and keeps its data.` : `${name} may lead partitions again.`),
    steps.length > 0 && h("ul.card.lines", {},
      steps.slice(0, 5).map((step) => h("li", {}, `${step.topic === "__coordinator" ? "Consumer groups" : step.topic} / ${step.partition} goes to ${step.to}`)),
      steps.length > 5 && h("li.quiet", {}, `and ${count(steps.length - 5)} more`)),
  ], `${verb} ${name}`, () => post(path).then(refresh));
  return verb && alive && button(verb, () => post(`${path}?dry_run`).then(confirm, (error) => tell(error.message)), "plain");
}

function condition(node) {
  if (!node.alive) return state("bad", "does not answer");
  if (node.state === "active") return state("good", "up");
  return state("warn", node.state === "draining" && !node.leaders ? "drained" : node.state);
}

export const nodes = () => ({
  title: "Nodes",
  load: () => Promise.all([ask("nodes"), ask("recent")]),
  draw([all, recent]) {
    known.nodes = all;
    const rows = all.map((node) => {
      const own = recent.nodes.find(({ name }) => name === node.name) ?? {};
      return [
        [h("strong", {}, node.name), h("small", {}, [node.address, node.rack].filter(Boolean).join(" · "))],
        [condition(node), h("small", {}, `version ${node.version}`)],
        [node.alive ? count(node.leaders) : "–", h("small", {}, `holds ${count(node.replicas)}`)],
        node.alive ? bytes(node.bytes) : "–",
        [bytes(own.disk_free_bytes), own.disk_size_bytes && h("small", {}, `of ${bytes(own.disk_size_bytes)}`)],
        bytes(own.memory_bytes), milliseconds(own.sync_p99_ms), ...(hasRole("operator") ? [change(node)] : []),
      ];
    });
    const columns = ["Node", "State:spark", "Leads:number.extra", "Data:number.extra", "Free disk:number.extra", "Memory:number.extra", "Sync p99:number.extra"];
    return [heading("Nodes"), table("Nodes", [...columns, ...(hasRole("operator") ? ["Action:number.unnamed"] : [])], rows)];
  },
});
