// The list of work queues, and the page of one.

import { ROWS, ask, list, mayInGroup } from "./api.js";
import { deleteGroup } from "./deletion.js";
import { h } from "./dom.js";
import { age, count, some, visible } from "./format.js";
import { memberCells } from "./groups.js";
import { drawJobs, loadJobs } from "./jobs.js";
import { button, command, empty, figure, finder, heading, here, pager, queueLink, state, table, topicLinks } from "./parts.js";
import { newQueue, settingButtons, settingsOf } from "./queue-settings.js";

const BLOCKED_MAX = 3;

const dead = (queue) => queue.dead_waiting;
const atLeast = (queue, number) => `${queue.dead_incomplete ? "at least " : ""}${count(number)}`;
const oldest = ({ oldest_ready_ms: ms }) => age(ms == null ? null : ms / 1000);
const marks = ({ settings }) => [settings.ordered && [" ", h("span.tag", {}, "ordered")], settings.paused && [" ", state("warn.aside", "paused")]];

const queueCells = (one) => [
  [queueLink(one.queue), marks(one)], topicLinks(one.topics), count(one.ready), oldest(one), count(one.locked), count(one.delayed),
  dead(one) + one.dying > 0 ? state("warn", atLeast(one, dead(one) + one.dying)) : atLeast(one, 0),
];

export function queues(query) {
  const { after, contains } = query;
  const none = () => (contains ? empty(`No queue has “${contains}” in its name`)
    : empty("No queue yet", h("p.quiet", {}, "A queue gives a topic's records to workers, as jobs:"), command("dlog queue create NAME --topic TOPIC")));
  const columns = ["Queue:name", "Topics:name.extra", "Ready:number", "Oldest ready:number.extra", "Locked:number.extra", "Delayed:number.extra", "Dead:number"];
  return {
    title: "Queues",
    load: () => list("queues", { contains, after }),
    draw: (found) => [
      heading("Queues", newQueue()),
      (found.total > 0 || contains) && finder("queue", query),
      found.rows.length ? table("Queues", columns, found.rows.map(queueCells)) : none(),
      pager(query, found, { after: found.rows.at(-1)?.queue }),
    ],
  };
}

const counts = (found) => ({ ready: found.ready, locked: found.locked, delayed: found.delayed, dying: found.dying, dead: dead(found) });

// A page opens on the jobs that most likely need an operator.
const firstState = (found) => ["dead", "dying", "delayed", "locked"].find((one) => counts(found)[one] > 0) ?? "ready";

function tabs(found, shown) {
  const tab = ([one, jobs]) => (one !== "dying" || jobs > 0 || one === shown)
    && h("a", { href: here({ state: one, skip: 0, reason: "" }), "aria-current": one === shown && "page" },
      one[0].toUpperCase() + one.slice(1), h("span.count", {}, count(jobs)));
  return h("nav.tabs", { "aria-label": "Jobs by state" }, Object.entries(counts(found)).map(tab));
}

function blockers({ settings, partitions }) {
  const blocked = settings.ordered ? partitions.filter((one) => one.first_delayed) : [];
  const line = ({ topic, partition, first_delayed: job }) => h("p.warn.told", {},
    `Job ${visible(topic)} / ${partition} / ${job.offset} holds back its partition until its retry in ${age(job.left_ms / 1000)}`,
    job.reason ? `: ${visible(job.reason)}` : ".");
  return [blocked.slice(0, BLOCKED_MAX).map(line),
    blocked.length > BLOCKED_MAX && h("p.warn.told", {}, `${some(blocked.length - BLOCKED_MAX, "more partition waits", "more partitions wait")} likewise.`)];
}

function workers({ members }) {
  const others = "Workers that use dlog's library, its commands or HTTP show only by their locked jobs.";
  return [
    h("h2", {}, "Workers"),
    members.length > 0 && table("Workers", ["Share consumer:name", "Partitions:name"], members.slice(0, ROWS).map((one) => memberCells(one).slice(0, 2))),
    h("p.foot", {}, members.length ? others : `No share consumer of Kafka's protocol is connected. ${others}`),
  ];
}

export function queue(query, name) {
  const { search, reason } = query;
  const view = { name, state: query.state || (reason && "dead"), reason, search, skip: Number(query.skip) || 0, selected: new Set() };
  return {
    title: name,
    async load() {
      const found = ask("queue", { name });
      view.state ||= firstState(await found);
      return Promise.all([found, loadJobs(view), ask("group", { name })]);
    },
    draw: ([found, listed, group]) => [
      heading([visible(name), marks(found)], h("div.actions", {},
        settingButtons(found), mayInGroup("group_delete", name) && button("Delete", () => deleteGroup(name, found)))),
      h("dl.figures.six", {},
        figure("Ready", count(found.ready)), figure("Oldest ready", oldest(found)), figure("Locked", count(found.locked)),
        figure("Delayed", count(found.delayed)), figure("Dead", atLeast(found, dead(found))), figure("Deaths so far", count(found.died ?? found.dead))),
      found.lost > 0 && h("p.bad.told", {}, `${some(found.lost, "job was", "jobs were")} deleted before a worker had finished them.`),
      blockers(found),
      tabs(found, view.state),
      drawJobs(view, listed),
      workers(group),
      h("h2", {}, "Settings"),
      settingsOf(found),
    ],
  };
}
