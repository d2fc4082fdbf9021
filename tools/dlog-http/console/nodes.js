// The list of nodes, the page of one, and draining one.

import { ROWS, ask, hasRole, post, refreshNodes, segment } from "./api.js";
import { h, refresh, tell } from "./dom.js";
import { age, bytes, count, milliseconds, minute, some, visible } from "./format.js";
import { button, dialog, figure, heading, nodeLink, pager, state, table, topicLink } from "./parts.js";

// The button that drains or undrains a node. It shows the dry run first.
function change({ name, state, alive }, kind) {
  const verb = { active: "Drain", draining: "Undrain" }[state];
  const path = `nodes/${segment(name)}/${verb?.toLowerCase()}`;
  const confirm = ({ steps, warning }) => dialog(`${verb} ${name}?`, [
    h("p", {}, verb === "Drain" ? `${name} hands over ${some(steps.length, "leadership")} and keeps its data.` : `${name} may lead partitions again.`),
    warning && h("p", {}, h("strong", {}, "Warning: "), visible(warning)),
    steps.length > 0 && h("ul.card.lines", {},
      steps.slice(0, 5).map((step) => h("li", {}, `${step.topic === "__coordinator" ? "Consumer groups" : step.topic} / ${step.partition} goes to ${step.to}`)),
      steps.length > 5 && h("li.quiet", {}, `and ${count(steps.length - 5)} more`)),
  ], `${verb} ${name}`, () => post(path).then(refresh));
  return verb && alive && button(verb, () => post(`${path}?dry_run`).then(confirm, (error) => tell(error.message)), kind);
}

// The time is unknown if the node that answers has started later.
export const downSince = ({ down_ms: ms }) => (ms == null ? "down" : `down since ${minute(Date.now() - ms)}`);

function condition(node) {
  if (!node.alive) return state("bad", downSince(node));
  if (node.state === "active") return state("good", "up");
  return state("warn", node.state === "draining" && !node.leaders ? "drained" : node.state);
}

function rackLosses({ racks, advice }) {
  const isSafe = (one) => one.stops_metadata === false && one.stops_coordinators + one.stops_partitions === 0;
  const row = (one) => [visible(one.rack), one.nodes.join(" "), isSafe(one) ? state("good", one.stops) : [state("warn", "at risk"), h("small", {}, one.stops)]];
  return racks.length > 0 && [
    h("h2", {}, "Racks"),
    table("Racks", ["Rack:name", "Nodes", "Its loss stops"], racks.map(row)),
    advice.map((line) => h("p.quiet", {}, "Next: ", visible(line))),
  ];
}

export const nodes = () => ({
  title: "Nodes",
  load: () => Promise.all([refreshNodes(), ask("recent"), ask("racks")]),
  draw([all, recent, racks]) {
    const rows = all.map((node) => {
      const own = recent.nodes.find(({ name }) => name === node.name) ?? {};
      return [
        [nodeLink(node.name), h("small", {}, [node.address, node.rack].filter(Boolean).join(" · "))],
        [condition(node), h("small", {}, `version ${node.version}`)],
        [node.alive ? count(node.leaders) : "–", h("small", {}, `holds ${count(node.replicas)}`)],
        node.alive ? bytes(node.bytes) : "–",
        [bytes(own.disk_free_bytes), own.disk_size_bytes && h("small", {}, `of ${bytes(own.disk_size_bytes)}`)],
        bytes(own.memory_bytes), milliseconds(own.sync_p99_ms), ...(hasRole("operator") ? [change(node, "plain")] : []),
      ];
    });
    const columns = ["Node", "State:spark", "Leads:number.extra", "Data:number.extra", "Free disk:number.extra", "Memory:number.extra", "Sync p99:number.extra"];
    return [
      heading("Nodes"),
      table("Nodes", [...columns, ...(hasRole("operator") ? ["Action:number.unnamed"] : [])], rows),
      h("p.foot.extra", {}, "The partitions that a node leads and holds include dlog's own, which keep consumer groups and transactions."),
      rackLosses(racks),
    ];
  },
});

function replicaRole({ leads, in_sync: isInSync }, node) {
  if (!node.alive) return state("bad", "down");
  if (leads) return state("good", "leads");
  return isInSync ? state("quiet", "follows") : state("warn", "out of sync");
}

function kafkaClients(clients) {
  const row = (one) => [visible(one.program), one.address, count(one.connections)];
  return clients?.length > 0 && [h("h2", {}, "Kafka clients"), table("Kafka clients", ["Program:name", "Address", "Connections:number"], clients.slice(0, ROWS).map(row))];
}

export const node = (query, name) => ({
  title: name,
  every: () => 10000,
  load: () => ask(`nodes/${segment(name)}`),
  draw(found) {
    const rows = found.partitions.slice(Number(query.skip) || 0).slice(0, ROWS)
      .map((one) => [[topicLink(one.topic), ` / ${one.partition}`], replicaRole(one, found)]);
    const facts = { Clients: found.address, Peers: found.peer_address, Rack: found.rack, Version: found.version, Metadata: found.alive && found.role };
    return [
      heading(name, hasRole("operator") && change(found)),
      h("dl.figures", {},
        figure("State", condition(found)),
        found.alive ? figure("Running for", age(found.uptime_ms && found.uptime_ms / 1000)) : figure("Down for", age(found.down_ms && found.down_ms / 1000)),
        figure("Data", found.alive ? bytes(found.bytes) : "–"),
        figure("Sync p99 since its start", milliseconds(found.journal_sync_p99_ms))),
      h("dl.card.pairs", {}, Object.entries(facts).map(([key, value]) => value && [h("dt", {}, key), h("dd", {}, visible(value))])),
      kafkaClients(found.kafka_clients),
      rows.length > 0 && [h("h2", {}, "Partitions"), table("Partitions", ["Partition:name", "Role:spark"], rows)],
      pager(query, { rows, total: found.partitions.length }, {}),
    ];
  },
});
