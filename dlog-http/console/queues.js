// Work queues, and their dead, delayed and locked jobs.

import { address, ask, list, may, post, segment } from "./api.js";
import { deleteGroup } from "./deletion.js";
import { h, refresh, tell } from "./dom.js";
import { age, count, moment, some, visible } from "./format.js";
import { button, command, dialog, empty, figure, finder, heading, here, pager, prose, queueLink, state, table, topicLink } from "./parts.js";
import { ROW_BYTES, valueOf } from "./record.js";

const JOB_ROWS = 50;

// Until an upgrade is finished, a queue only knows how many have died.
const dead = (queue) => queue.dead_waiting ?? queue.dead;
const atLeast = (queue, number) => `${queue.dead_incomplete ? "at least " : ""}${count(number)}`;
const oldest = ({ oldest_ready_ms: ms }) => age(ms == null ? null : ms / 1000);
const topicLinks = (names) => names.map((name, at) => [at > 0 && ", ", topicLink(name)]);

const queueCells = (one) => [
  queueLink(one.queue), topicLinks(one.topics), count(one.ready), oldest(one), count(one.locked), count(one.delayed),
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
      heading("Queues"),
      (found.total > 0 || contains) && finder("queue", query),
      found.rows.length ? table("Queues", columns, found.rows.map(queueCells)) : none(),
      pager(query, found, { after: found.rows.at(-1)?.queue }),
    ],
  };
}

const total = (report) => report.in_place + report.from_letters + report.discarded;

function effects(plan) {
  const again = plan.other_readers.length > 0 && ` These read the same topics, and get them again: ${visible(plan.other_readers.join(", "))}.`;
  return [
    plan.in_place > 0 && h("p", {}, `This queue alone gets ${some(plan.in_place, "job")} again, with all deliveries.`),
    plan.from_letters > 0 && h(again ? "p.bad" : "p", {}, `The topics get ${some(plan.from_letters, "job")} as new records, from the dead-letter topic.`, again),
    plan.discarded > 0 && h("p.bad", {}, `This gives up ${some(plan.discarded, "job")} for good.`),
    plan.interrupted && h("p.bad", {}, "There are more than could be counted."),
    plan.problems.map((text) => h("p.bad", {}, prose(text))),
  ];
}

// Retries or discards one job, or else all, after a preview.
async function change(name, verb, job) {
  // Two jobs can have the same place, but not the same letter.
  const at = job?.letter?.topic ? job.letter : job;
  const which = job ? { job: `${at.topic}:${at.partition}:${at.offset}` } : { all: true };
  // With the preview as its body, the change leaves out the jobs that die meanwhile.
  const send = (preview) => post(address(`queue/${verb.toLowerCase()}`, { name, ...which, planned: true, dry_run: !preview }), preview);
  const plan = await send();
  dialog(`${verb} ${job ? "this job" : "all dead jobs"}?`, effects(plan), total(plan) > 0 && verb, async () => {
    let report, done = 0;
    do {
      report = await send(plan);
      done += total(report);
    } while (report.interrupted && !report.problems.length);
    const text = `${verb === "Retry" ? "Retried" : "Discarded"} ${some(done, "job")}.`;
    refresh();
    if (report.problems.length) throw new Error(`${text} ${report.problems.join("; ")}`);
    tell(text);
  });
}

const changeButton = (text, act, kind, label) => h(`button.${kind}`,
  { type: "button", "aria-label": label, onclick: () => act().catch((error) => tell(error.message)) }, text);

function place({ topic, partition, offset, letter, record }) {
  const text = `${visible(topic) || "a deleted topic"} / ${partition} / ${offset}`;
  const link = (at, text) => h("a", { href: address(`#/topics/${segment(at.topic)}/records`, { partition: String(at.partition), from: String(at.offset), open: 1 }) }, text);
  return [record && topic && may("read", topic) ? link({ topic, partition, offset }, text) : text,
    letter?.topic && may("read", letter.topic) && h("small.note", {}, link(letter, "Its letter"))];
}

function jobTable(name, shown, jobs) {
  const value = ({ record }) => (record ? h("code.job", {}, valueOf(record)) : h("span.quiet", {}, "not readable"));
  const first = (job) => [place(job), value(job)];
  if (shown === "delayed" || shown === "locked") {
    return table("Jobs", ["Job:name", "Value:name", "Deliveries:number.extra", `${shown === "locked" ? "Lock ends" : "Ready"} in:number`],
      jobs.map((job) => [...first(job), count(job.deliveries), age(job.left_ms == null ? null : job.left_ms / 1000)]));
  }
  const actions = (job) => shown === "dead" && (job.topic || job.letter?.topic) && ["Retry", "Discard"].map((verb, at) =>
    [at > 0 && " · ", changeButton(verb, () => change(name, verb, job), "plain", `${verb} ${job.topic} / ${job.partition} / ${job.offset}`)]);
  return table("Jobs", ["Job:name", "Value:name.extra", "Reason:name", "Deliveries:number.extra", "Died:moment.extra", "Change:number.unnamed"],
    jobs.map((job) => [...first(job), visible(job.reason ?? "") || "–", count(job.deliveries), job.died_ms == null ? "–" : moment(job.died_ms), actions(job)]));
}

function settingsOf({ queue, topics, settings }) {
  const letters = settings.dead_letter && [topicLink(settings.dead_letter), settings.remember_dead === false && " (the queue forgets these jobs)"];
  const pairs = [
    ["Topics", topicLinks(topics)], ["Dead-letter topic", letters || "none"], ["Deliveries", count(settings.deliveries)],
    ["Retry delay", `${count(settings.retry_delay_ms / 1000)} s, doubled each time`], ["Lock", `${count(settings.lock_ms / 1000)} s`],
    ["Most locked", `${count(settings.max_locked)} for each partition`], ["Isolation", settings.isolation],
    ["Offsets", h("a", { href: `#/groups/${segment(queue)}` }, "Show or reset them")],
  ];
  return h("dl.card.pairs", {}, pairs.map(([name, value]) => [h("dt", {}, name), h("dd", {}, value)]));
}

export function queue(query, name) {
  const [shown, skip] = [query.state || "dead", Number(query.skip) || 0];
  const tab = (text) => h("a", { href: here({ state: text.toLowerCase(), skip: 0 }), "aria-current": text.toLowerCase() === shown && "page" }, text);
  return {
    title: name,
    load: () => Promise.all([ask("queue", { name }), ask("queue/jobs", { name, state: shown, skip, limit: JOB_ROWS, value_max: ROW_BYTES })]),
    draw: ([found, { jobs, more, incomplete }]) => [
      heading(visible(name), button("Delete", () => deleteGroup(name, found))),
      h("dl.figures", {},
        figure("Ready", count(found.ready)), figure("Oldest ready", oldest(found)), figure("Locked", count(found.locked)),
        figure("Delayed", count(found.delayed)), figure("Dead", atLeast(found, dead(found))), figure("Died in all", count(found.died ?? found.dead))),
      found.lost > 0 && h("p.bad", {}, `${some(found.lost, "job was", "jobs were")} deleted before a worker had finished them.`),
      h("nav.tabs", { "aria-label": "Jobs by state" }, ["Dead", "Delayed", "Locked", (found.dying > 0 || shown === "dying") && "Dying"].filter(Boolean).map(tab)),
      shown === "dead" && jobs.length > 0 && h("div.bar", {},
        changeButton("Retry all", () => change(name, "Retry"), "main"), changeButton("Discard all", () => change(name, "Discard"), "")),
      incomplete && h("p.bad", {}, "Jobs may be missing, since you may not read their topics, or the dead-letter topic can't be read."),
      jobs.length ? jobTable(name, shown, jobs) : empty(skip ? "This page has no jobs" : `No job is ${shown}`),
      (more || skip > 0) && h("p.foot", {},
        jobs.length > 0 && h("span", {}, `${count(skip + 1)}–${count(skip + jobs.length)}`),
        skip > 0 && h("a", { href: here({ skip: 0 }) }, "First page"),
        more && h("a", { href: here({ skip: skip + jobs.length }) }, "Next page")),
      h("h2", {}, "Settings"),
      settingsOf(found),
    ],
  };
}
