// Consumer groups, how far behind they are, and whether that grows.

import { ROWS, ask, hasRole, list, may, segment } from "./api.js";
import { h } from "./dom.js";
import { age, count, visible, word } from "./format.js";
import { chart, command, empty, figure, finder, heading, pager, plot, state, table, topicLink } from "./parts.js";

const phase = (group) => state({ stable: "good", empty: "quiet" }[group.state] ?? "warn", group.state === "empty" ? "no reader" : group.state);

// The lag's trend in the last minute. It fluctuates even if the consumer keeps up.
function trend(recent = [], now) {
  const values = [...recent.slice(-6), now].filter((value) => value != null);
  const steps = values.slice(1).map((value, at) => Math.sign(value - values[at]));
  if (steps.includes(1) === steps.includes(-1) || !now) return "";
  return steps.includes(1) ? state("warn.aside", "grows") : state("good.aside", "shrinks");
}

export function groups(query) {
  const { prefix, after, sort = "name" } = query;
  const recent = hasRole("viewer");
  const row = (one) => [
    h("a", { href: `#/groups/${segment(one.group)}` }, visible(one.group)), phase(one), count(one.members), count(one.lag),
    ...(recent ? [plot([...one.recent, one.lag]), trend(one.recent, one.lag)] : []),
  ];
  const columns = ["Group:name", "State:spark.extra", "Members:number.extra", "Records behind:number", ...(recent ? ["Last 5 min:spark.extra", "Trend:short.unnamed"] : [])];
  const none = () => (prefix ? empty(`No group begins with “${prefix}”`) : empty("Nobody reads as a group yet",
    h("p.quiet", {}, "A group remembers how far it has read:"), command("dlog consume TOPIC --group NAME")));
  return {
    title: "Groups",
    every: () => 10000,
    load: () => list("groups", { prefix, after, sort, recent }),
    draw: (found) => [
      heading("Consumer groups"),
      (found.total > 0 || prefix) && finder("group", query, ["name", "lag"]),
      found.rows.length ? table("Groups", columns, found.rows.map(row)) : none(),
      pager(query, found, sort === "name" && { after: found.rows.at(-1)?.group }),
    ],
  };
}

export const group = (query, name) => ({
  title: name,
  every: () => 10000,
  load: () => Promise.all([ask(`groups/${segment(name)}`), hasRole("viewer") && ask("recent", { group: name })]),
  draw([found, recent]) {
    const { members, lag, unstarted = [] } = found;
    const positions = [...found.positions, ...unstarted].sort((a, b) => a.topic.localeCompare(b.topic) || a.partition - b.partition);
    const readers = new Map(members.map((member) => [member.member, visible(`${member.client} at ${member.host}`)]));
    const rows = positions.slice(Number(query.skip) || 0).slice(0, ROWS).map((at) => [
      [topicLink(at.topic), ` / ${at.partition} `, at.lost > 0 && state("bad.aside", `${count(at.lost)} deleted unread`)],
      readers.get(at.member) ?? "–", count(at.committed), count(at.high_watermark), count(at.lag), age(at.lag_seconds),
    ]);
    const oldest = positions.reduce((most, at) => Math.max(most, at.lag_seconds ?? 0), 0);
    const topic = positions[0]?.topic;
    return [
      heading(visible(name)),
      h("dl.figures", {},
        figure("State", phase(found)), figure("Members", count(members.length)),
        figure("Records behind", [count(lag), " ", trend(recent.lag, lag)]), figure("Oldest unread", lag ? age(oldest) : "–")),
      recent && h("dl.figures.alone", {}, chart("Records behind over time", { ...recent, lag: [...recent.lag, lag] }, "lag", count)),
      rows.length ? table("Positions", ["Partition:name", "Read by:name.extra", "Position:number.extra", "End:number.extra", "Behind:number", "Oldest:number"], rows)
        : empty("It has no position yet"),
      pager(query, { rows, total: positions.length }, {}),
      topic && may("read", topic) && [h("h2", {}, "Move its position"), command(`dlog group seek ${word(name)} --topic ${word(topic)} --to @-1h --dry-run`)],
    ];
  },
});
