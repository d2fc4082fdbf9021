// The first page: whether all is well, if not why, and what to do next.

import { ask, known, list } from "./api.js";
import { h } from "./dom.js";
import { bytes, count, milliseconds, rate, some, visible } from "./format.js";
import { chart, command, empty, figure, prose, topicLink } from "./parts.js";
import { newTopic, topicTable } from "./topics.js";

// Reasons that mostly follow from a node that is down.
const FOLLOWING = ["no_leader", "under_replicated", "metadata_under_replicated"];

// The headline says first whether producers can still write.
function headline({ healthy, partitions }) {
  if (partitions.without_leader) return ["bad", `${some(partitions.without_leader, "partition takes", "partitions take")} no writes`];
  if (partitions.under_replicated) return ["warn", "Writes go on; one more failure may stop them"];
  return healthy ? ["good", "All is well"] : ["warn", "Something needs attention"];
}

// One card for each node that is down, and one for all other reasons of a kind.
function reasons(health) {
  const isDown = (reason) => reason.code === "node_down";
  const hasDown = health.reasons.some(isDown);
  const told = health.reasons.filter((reason) => !(hasDown && FOLLOWING.includes(reason.code)));
  const kinds = Map.groupBy(told.toSorted((a, b) => isDown(b) - isDown(a)), (reason) => (isDown(reason) ? reason : reason.code));
  const cards = [...kinds.values()].map(([{ subject, detail, next, warning }, ...same]) =>
    h(warning ? "div.card.reason.warning" : "div.card.reason", {},
      h("p", {}, h("strong", {}, warning && "Warning for ", visible(subject), ": "), visible(detail)),
      same.length > 0 && h("p", {}, `Likewise: ${visible(same.slice(0, 8).map((one) => one.subject).join(", "))}`, same.length > 8 && " and more"),
      next && h("p.quiet", {}, "Next: ", prose(next))));
  const { without_leader: silent, under_replicated: all } = health.partitions;
  return h("section.reasons", {}, cards, all > 0 && h("p", {},
    silent > 0 && `${some(silent, "partition has", "partitions have")} no leader. `,
    all > silent && `${some(all - silent, "partition misses", "partitions miss")} a replica. `,
    h("a", { href: "#/partitions" }, "Which?")));
}

function underWay({ nodes, partitions, total }) {
  const lines = [
    ...nodes.map((node) => `${node.name} is ${node.state}: ${
      node.replicas_to_move ? some(node.replicas_to_move, "replica") : some(node.leaders_to_move, "leadership")} to go`),
    ...partitions.slice(0, 5).map((one) => [
      topicLink(one.topic), `/${one.partition} moves to ${one.to.join(", ")}: ${bytes(one.bytes_done)} of ${bytes(one.bytes_total)}`]),
  ];
  if (total > 5) lines.push(`and ${some(total - 5, "more partition")}`);
  return lines.length > 0 && [h("h2", {}, "Under way"), h("ul.card.lines", {}, lines.map((line) => h("li", {}, line)))];
}

function firstSteps([{ address }]) {
  const server = known.session.closed || address === "127.0.0.1:7411" ? "" : ` -s ${address}`;
  const steps = ["dlog topic create greetings", "echo hello | dlog produce greetings", "dlog consume greetings"];
  return empty("No topic yet", h("p.quiet", {}, "Make one, send a record and read it:"),
    command(steps.map((step) => step + server).join("\n")), newTopic());
}

export const overview = () => ({
  load: () => Promise.all([
    ask("health"), ask("nodes"), ask("recent"), ask("moves"), list("topics", { sort: "size", limit: 8, recent: true }),
  ]),
  draw([health, nodes, recent, moves, topics]) {
    known.nodes = nodes;
    const [kind, text] = headline(health);
    const up = nodes.filter((node) => node.alive).length;
    const free = recent.nodes.map((node) => node.disk_free_bytes).filter((one) => one != null);
    return [
      h("div.heading", { "aria-live": "polite" }, h(`h1.state.${kind}`, {}, text)),
      reasons(health),
      h("dl.figures", {},
        figure("Nodes up", `${up} of ${nodes.length}`, up < nodes.length ? "bad" : ""),
        figure("Topics", count(topics.total)),
        figure("On all disks", bytes(nodes.reduce((sum, node) => sum + node.bytes, 0))),
        figure("Least free disk", bytes(free.length ? Math.min(...free) : null))),
      topics.total > 0 && h("dl.figures", {},
        chart("Records in", recent, "records_in", rate),
        chart("Records out", recent, "records_out", rate),
        chart("Time to ack, p99", recent, "ack_p99_ms", milliseconds),
        chart("Disk sync, p99", recent, "sync_p99_ms", milliseconds)),
      topics.total > 0 && recent.records_in.length - recent.complete > 1
        && h("p.foot", {}, "A dashed line lacks the figures of a node that is down or was restarted."),
      underWay(moves),
      topics.total ? [h("h2", {}, "Largest topics"), topicTable(topics.rows)] : firstSteps(nodes),
    ];
  },
});
