// The first page: whether all is well, if not why, and what to do next.

import { ask, known, list, refreshNodes } from "./api.js";
import { h } from "./dom.js";
import { bytes, count, milliseconds, rate, some, visible } from "./format.js";
import { downSince } from "./nodes.js";
import { command, empty, figure, nodeLink, prose, queueLink, topicLink } from "./parts.js";
import { chart } from "./plot.js";
import { newTopic, topicTable } from "./topics.js";

// The causes that come first, each with the reasons that mostly follow from it and are left out.
const CAUSES = {
  majority_lost: ["metadata_without_leader"],
  node_down: ["no_leader", "under_replicated", "metadata_under_replicated"],
};

// The partitions of the users' topics that are in trouble. Those of `health` include dlog's own logs.
async function partitionsInTrouble(health) {
  const topics = health.partitions.under_replicated > 0 ? await ask("topics") : [];
  const sum = (key) => topics.reduce((all, topic) => all + topic[key], 0);
  return { silent: sum("without_leader"), thin: sum("under_replicated") - sum("without_leader") };
}

// The headline says first whether producers can still write. It is green only with nothing below it.
function headline({ healthy, partitions, reasons }, { silent, thin }) {
  if (silent) return ["bad", `${some(silent, "partition takes", "partitions take")} no writes`];
  if (partitions.without_leader) return ["bad", "Some consumer groups and transactions can't commit"];
  if (reasons.some(({ code }) => code === "metadata_without_leader")) return ["bad", "New producers may not start, and topics can't be changed"];
  if (thin) return ["warn", "Writes go on; one more failure may stop them"];
  if (!healthy) return ["warn", "Something needs attention"];
  return reasons.length ? ["warn", `Running, with ${some(reasons.length, "warning")}`] : ["good", "All is well"];
}

function subjectOf({ code, subject, warning }) {
  const node = known.nodes.find(({ name }) => name === subject);
  if (node && code === "node_down") return [nodeLink(subject), `, ${downSince(node)}`];
  return [warning && "Warning for ", named({ code, subject })];
}

const named = ({ code, subject }) => (code.startsWith("queue_") && subject.startsWith("queue ") ? ["queue ", queueLink(subject.slice(6))] : visible(subject));

// Each queue has numbers of its own.
function likewise(first, same) {
  const [shown, more] = [same.slice(0, 8), same.length > 8];
  if (first.code.startsWith("queue_")) return [shown.map((one) => h("p", {}, named(one), ": ", visible(one.detail))), more && h("p", {}, "And more.")];
  return h("p", {}, "Likewise: ", shown.map((one, at) => [at > 0 && ", ", named(one)]), more && " and more");
}

// One card for each node that is down, and one for all other reasons of a kind.
function reasonCards(health, { silent, thin }) {
  const causes = Object.keys(CAUSES).flatMap((cause) => health.reasons.filter(({ code }) => code === cause));
  const covered = causes.flatMap(({ code }) => [code, ...CAUSES[code]]);
  const told = [...causes, ...health.reasons.filter(({ code }) => !covered.includes(code))];
  const kinds = Map.groupBy(told, (reason) => (reason.code === "node_down" ? reason : reason.code));
  const cards = [...kinds.values()].map(([first, ...same]) =>
    h(first.warning ? "div.card.reason.warning" : "div.card.reason", {},
      h("p", {}, h("strong", {}, subjectOf(first), ": "), visible(first.detail)),
      same.length > 0 && likewise(first, same),
      first.next && h("p.quiet", {}, "Next: ", prose(first.next))));
  return h("section.reasons", {}, cards, silent + thin > 0 && h("p", {},
    silent > 0 && `${some(silent, "partition has", "partitions have")} no leader. `,
    thin > 0 && `${some(thin, "partition misses", "partitions miss")} a replica. `,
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
  async load() {
    const all = await Promise.all([
      ask("health"), refreshNodes(), ask("recent"), ask("moves"), list("topics", { sort: "size", limit: 8, recent: true }),
    ]);
    return [...all, await partitionsInTrouble(all[0])];
  },
  draw([health, nodes, recent, moves, topics, inTrouble]) {
    const [kind, text] = headline(health, inTrouble);
    const up = nodes.filter((node) => node.alive).length;
    const free = recent.nodes.map((node) => node.disk_free_bytes).filter((one) => one != null);
    return [
      h("div.heading", { "aria-live": "polite" }, h(`h1.state.${kind}`, {}, text)),
      reasonCards(health, inTrouble),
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
