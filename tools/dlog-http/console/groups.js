// Consumer groups, how far behind they are, and whether that grows.

import { ROWS, ask, hasRole, list, may, mayInGroup, segment } from "./api.js";
import { deleteGroup } from "./deletion.js";
import { h } from "./dom.js";
import { age, count, offsetText, visible, word } from "./format.js";
import { button, command, empty, figure, finder, heading, pager, queueLink, state, table, topicLink } from "./parts.js";
import { chart, plotColumn } from "./plot.js";
import { seek } from "./seek.js";
import { topicHead } from "./topics.js";

// A queue's workers need not be members.
const phase = (group) => group.protocol === "queue" ? "queue" : state({ stable: "good", empty: "quiet" }[group.state] ?? "warn", group.state === "empty" ? "no reader" : group.state);

// The lag's trend in the last minute. It fluctuates even if the consumer keeps up.
function trend(recent = [], now) {
  const values = [...recent.slice(-6), now].filter((value) => value != null);
  const steps = values.slice(1).map((value, at) => Math.sign(value - values[at]));
  if (steps.includes(1) === steps.includes(-1) || !now) return "";
  return steps.includes(1) ? state("warn.aside", "grows") : state("good.aside", "shrinks");
}

const groupCells = (one) => [
  one.protocol === "queue" ? queueLink(one.group) : h("a", { href: `#/groups/${segment(one.group)}` }, visible(one.group)),
  phase(one), count(one.members), count(one.lag),
];
const COLUMNS = ["Group:name", "State:spark.extra", "Members:number.extra", "Records behind:number"];

const noGroup = (title, topic) => empty(title,
  h("p.quiet", {}, "A group remembers how far it has read:"), command(`dlog consume ${topic} --group NAME`));

function groupTable(rows) {
  if (!rows[0].recent) return table("Groups", COLUMNS, rows.map(groupCells));
  const plots = plotColumn(rows.map((one) => [...one.recent, one.lag]), count);
  return table("Groups", [...COLUMNS, plots.column, "Trend:short.unnamed"],
    rows.map((one, at) => [...groupCells(one), plots.cells[at], trend(one.recent, one.lag)]));
}

export function groups(query) {
  const { after, sort = "name", contains } = query;
  const none = () => (contains ? empty(`No group has “${contains}” in its name`) : noGroup("Nobody reads as a group yet", "TOPIC"));
  return {
    title: "Groups",
    every: () => 10000,
    load: () => list("groups", { contains, after, sort, recent: hasRole("viewer") }),
    draw: (found) => [
      heading("Consumer groups"),
      (found.total > 0 || contains) && finder("group", query, ["name", "lag"]),
      found.rows.length ? groupTable(found.rows) : none(),
      pager(query, found, sort === "name" && { after: found.rows.at(-1)?.group }),
    ],
  };
}

// The groups that have committed an offset in a topic. The second request fails if there is no such
// topic.
export const topicGroups = (query, topic) => ({
  title: topic,
  every: () => 10000,
  load: () => Promise.all([list("groups", { topic, after: query.after }), list(`topics/${segment(topic)}/partitions`, { limit: 1 })]),
  draw: ([found]) => [
    topicHead(topic, "Groups"),
    found.rows.length
      ? table("Groups", COLUMNS.with(-1, "Behind in this topic:number"), found.rows.map(groupCells))
      : noGroup(hasRole("viewer") ? "No group has a position in this topic" : "None of your groups has a position in this topic", word(topic)),
    pager(query, found, { after: found.rows.at(-1)?.group }),
  ],
});

const partitions = (topics) => topics.map((of) => `${of.topic} / ${of.partitions.join(", ")}`).join("; ") || "none";

const memberName = (member) => visible(`${member.client} at ${member.host}`);

export function memberCells(member) {
  const [has, gets] = [partitions(member.assignments), partitions(member.target ?? member.assignments)];
  return [memberName(member), visible(has), has === gets ? "–" : visible(gets)];
}

async function withJobs(name) {
  // In a path, a proxy would decode the slash of "a/b", and the browser would drop "..".
  const found = await ask("group", { name });
  return { ...found, queue: found.protocol === "queue" && await ask("queue", { name }) };
}

export const group = (query, name) => ({
  title: name,
  every: () => 10000,
  load: () => Promise.all([withJobs(name), hasRole("viewer") && ask("recent", { group: name })]),
  draw([found, recent]) {
    const { members, lag, queue, unstarted = [] } = found;
    const positions = [...found.positions, ...unstarted].sort((a, b) => a.topic.localeCompare(b.topic) || a.partition - b.partition);
    const readers = new Map(members.map((member) => [member.member, memberName(member)]));
    const rows = positions.slice(Number(query.skip) || 0).slice(0, ROWS).map((at) => [
      [topicLink(at.topic), ` / ${at.partition} `, at.lost > 0 && state("bad.aside", `${count(at.lost)} deleted unread`)],
      readers.get(at.member) ?? "–", offsetText(at.committed), offsetText(at.high_watermark), count(at.lag), age(at.lag_seconds),
    ]);
    const oldest = positions.reduce((most, at) => Math.max(most, at.lag_seconds ?? 0), 0);
    const movable = [...new Set(positions.map((at) => at.topic))].filter((topic) => may("read", topic));
    return [
      heading(visible(name), h("div.actions", {},
        movable.length > 0 && mayInGroup("group", name) && button("Reset offsets", () => seek(name, movable)),
        mayInGroup("group_delete", name) && button("Delete", () => deleteGroup(name, queue, found)))),
      queue ? h("p.told", {}, "These are the offsets of the queue ", queueLink(name), ".") : h("dl.figures", {}, [
        figure("State", phase(found)), figure("Members", count(members.length)),
        figure("Records behind", [count(lag), " ", trend(recent.lag, lag)]), figure("Oldest unread", lag ? age(oldest) : "–")]),
      recent && h("dl.figures.alone", {}, chart("Records behind over time", { ...recent, lag: [...recent.lag, lag] }, "lag", count)),
      rows.length ? table("Positions", ["Partition:name", "Read by:name.extra", "Position:number.extra", "End:number.extra", "Behind:number", "Oldest:number"], rows)
        : empty("It has no position yet"),
      pager(query, { rows, total: positions.length }, {}),
      members.length > 0 && [
        h("h2", {}, members.length > ROWS ? `The first ${ROWS} members` : "Members"),
        table("Members", ["Member:name", "Partitions:name", "Changing to:name.extra"], members.slice(0, ROWS).map(memberCells)),
      ],
    ];
  },
});
