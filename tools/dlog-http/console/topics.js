// The list of topics, and a topic's partitions.

import { ask, hasRole, known, list, may, post, refreshNodes, segment } from "./api.js";
import { h, redraw } from "./dom.js";
import { bytes, count, duration, offsetText, rate, some } from "./format.js";
import { downSince } from "./nodes.js";
import { button, dialog, empty, field, finder, heading, nodeLink, pager, state, table, topicLink } from "./parts.js";
import { chart, plotColumn } from "./plot.js";
import { send } from "./record.js";

export function newTopic() {
  const open = () => dialog("New topic", [
    field("Name", "name", { required: true, maxlength: 249 }),
    field("Partitions", "partitions", { type: "number", min: 1, max: 10000, placeholder: "Default" }),
  ], "Create topic", async ({ name, partitions }) => {
    await post("topics", { name, partitions: Number(partitions) });
    location.hash = `#/topics/${segment(name)}/records`;
  });
  return known.session.admin.length > 0 && button("New topic", open, "main");
}

function trouble({ without_leader: silent, under_replicated: thin }) {
  if (silent) return state("bad.aside", `${some(silent, "partition takes", "partitions take")} no writes`);
  return thin > 0 && state("warn.aside", `${some(thin, "partition misses", "partitions miss")} a replica`);
}

export function topicTable(rows) {
  const plots = rows[0].recent && plotColumn(rows.map((topic) => topic.recent), rate);
  const columns = ["Topic:name", "Partitions:number.extra", "Replicas:number.extra", "Records:number", "Size:number"];
  return table("Topics", [...columns, ...(plots ? ["Records in:number.extra", plots.column] : [])],
    rows.map((topic, at) => [
      [topicLink(topic.name), " ", trouble(topic)], count(topic.partitions), count(topic.replicas), count(topic.records), bytes(topic.bytes),
      ...(plots ? [rate(topic.recent.at(-1)), plots.cells[at]] : []),
    ]));
}

export function topics(query) {
  const { after, sort = "name", contains } = query;
  const none = () => (contains ? empty(`No topic has “${contains}” in its name`)
    : empty(hasRole("viewer") ? "No topic yet" : "No topic that you may use", h("p.quiet", {}, "A topic is a named stream of records.")));
  return {
    title: "Topics",
    load: () => list("topics", { contains, after, sort, recent: hasRole("viewer") }),
    draw: (found) => [
      heading("Topics", newTopic()),
      (found.total > 0 || contains) && finder("topic", query, hasRole("viewer") ? ["name", "size", "rate"] : ["name", "size"]),
      found.rows.length ? topicTable(found.rows) : none(),
      pager(query, found, sort === "name" && { after: found.rows.at(-1)?.name }),
    ],
  };
}

// The topic whose pages are shown. It is asked for now and then, beside the page's own data.
let opened = {};
const DESCRIBE_EVERY_MS = 15000;

function described(name) {
  if (opened.name !== name) opened = { name, at: -Infinity };
  const own = opened;
  if (performance.now() - own.at > DESCRIBE_EVERY_MS) {
    own.at = performance.now();
    ask(`topics/${segment(name)}`).then((topic) => { own.topic = topic; redraw(); }, () => {});
  }
  return own.topic;
}

const isTable = (topic) => (topic?.config["kv.partitioner"] ?? "none") !== "none";

function summary({ config, partitions: all }) {
  const isKnown = all.every((one) => one.bytes != null);
  const [ms, most] = [Number(config["retention.ms"]), Number(config["retention.bytes"])];
  const limits = [ms > 0 && duration(ms), most > 0 && `${bytes(most)} a partition`].filter(Boolean).join(" or ");
  return [
    isKnown ? bytes(all.reduce((sum, one) => sum + one.bytes, 0)) : "size unknown", some(all.length, "partition"), some(all[0].replicas.length, "replica"),
    config["cleanup.policy"]?.includes("compact") && "compacted", `retention: ${limits || "unlimited"}`,
  ].filter(Boolean).join(" · ");
}

// The header of each of a topic's pages.
export function topicHead(name, current) {
  const topic = described(name);
  const hasKeys = may("read", name) && (isTable(topic) || current === "Keys");
  const tabs = [may("read", name) && "Records", hasKeys && "Keys", "Partitions", "Groups", "Settings"].filter(Boolean);
  const link = (tab) => h("a", { href: `#/topics/${segment(name)}/${tab.toLowerCase()}`, "aria-current": tab === current && "page" }, tab);
  return [
    heading(name, may("write", name) && button("Send a record", () => send(name), "main")),
    h("p.summary", {}, topic && summary(topic)),
    h("nav.tabs", { "aria-label": "This topic" }, tabs.map(link)),
  ];
}

const leader = (one) => (one.leader ? nodeLink(one.leader) : state("bad", "nobody"));

// Only those who may see the nodes know which of them are down.
function replicas(one) {
  const note = (name) => {
    const node = known.nodes.find((each) => each.name === name);
    if (node && !node.alive) return [" ", state("bad.aside", `${name} ${downSince(node)}`)];
    return one.leader && !one.in_sync.includes(name) && [" ", state("warn.aside", `${name} out of sync`)];
  };
  const names = one.replicas.toSorted();
  return [names.map((name, at) => [at > 0 && " ", nodeLink(name)]), names.map(note)];
}

function compaction(rows) {
  const row = ({ partition, compaction: { to, records, dirty_bytes: dirty, running } }) =>
    [partition, running ? "running" : "–", offsetText(to), count(records), bytes(dirty)];
  return rows[0]?.compaction && [
    h("h2", {}, "Compaction"),
    table("Compaction", ["Partition:short", "Pass", "Compacted below:number.extra", "Records kept:number", "Not yet compacted:number"], rows.map(row)),
  ];
}

function tiering(rows) {
  const span = (from, end) => (end == null ? state("warn", "unknown") : from < end ? `${from} – ${end - 1}` : "none");
  const row = (one) => [
    one.partition, span(one.local_start, one.high_watermark), span(one.log_start, one.tiered_end), count(one.objects),
    one.bytes == null ? state("warn", "unknown") : bytes(one.bytes), one.enabled ? (one.behind_bytes == null ? "–" : bytes(one.behind_bytes)) : "uploads are off",
  ];
  return rows.length > 0 && [
    h("h2", {}, "Tiered storage"),
    table("Tiered storage", ["Partition:short", "Local offsets", "Offsets in the store", "Objects:number.extra", "In the store:number", "Waiting:number"], rows.map(row)),
  ];
}

export function partitions(query, name) {
  // Each request lists the object store, which may be slow and costs money. So the page asks less
  // often than for the rest, and doesn't wait for the answer.
  let tiers = [], tiersAt = -Infinity;
  const askForTiers = () => {
    if (performance.now() - tiersAt < 15000) return;
    tiersAt = performance.now();
    ask(`topics/${segment(name)}/tier`).then((all) => { tiers = all; redraw(); }, () => {});
  };
  // The end offsets of the last 30 seconds. Figures may be two seconds old, so a shorter time would
  // give rates that jump.
  let seen = [];
  const speed = (one) => {
    const [first, last] = [seen[0], seen.at(-1)];
    const records = one.high_watermark - first.ends.get(one.partition);
    return last.at - first.at > 4000 && records >= 0 ? rate(Math.round((records * 10000) / (last.at - first.at))) : "–";
  };
  const link = ({ partition }) => (may("read", name) ? h("a", { href: `#/topics/${segment(name)}/records?partition=${partition}` }, partition) : partition);
  return {
    title: name,
    async load() {
      const all = await Promise.all([
        list(`topics/${segment(name)}/partitions`, { skip: query.skip }), hasRole("viewer") && ask("recent", { topic: name }), refreshNodes(),
      ]);
      seen = [...seen.slice(-6), { at: performance.now(), ends: new Map(all[0].rows.map((one) => [one.partition, one.high_watermark])) }];
      askForTiers();
      return all;
    },
    draw: ([found, recent]) => [
      topicHead(name, "Partitions"),
      recent && h("dl.figures", {}, chart("Records in", recent, "records_in", rate), chart("Records out", recent, "records_out", rate)),
      table("Partitions", ["Partition:short", "Leader:short", "Replicas", "First offset:number.extra", "Next offset:number.extra", "Records in:number.extra", "Size:number"],
        found.rows.map((one) => [link(one), leader(one), replicas(one), offsetText(one.log_start), offsetText(one.high_watermark), speed(one), bytes(one.bytes)])),
      compaction(found.rows),
      tiering(found.rows.flatMap((one) => tiers[one.partition] ?? [])),
      pager(query, found, {}),
    ],
  };
}

export const troubled = (query) => ({
  title: "Partitions in trouble",
  load: () => Promise.all([list("partitions", { troubled: true, skip: query.skip }), refreshNodes()]),
  draw: ([found]) => [
    heading("Partitions in trouble"),
    found.rows.length
      ? table("Partitions", ["Partition:name", "Leader", "Replicas", "Size:number.extra"],
        found.rows.map((one) => [[topicLink(one.topic), ` / ${one.partition}`], leader(one), replicas(one), bytes(one.bytes)]))
      : empty("Every partition of your topics has a leader and all its replicas"),
    pager(query, found, {}),
  ],
});
