// Work queues, and their dead, delayed and locked jobs.

import { address, ask, list, may, mayInGroup, post, segment } from "./api.js";
import { decode, schemaTag, seen } from "./decoded.js";
import { deleteGroup } from "./deletion.js";
import { h, refresh, tell } from "./dom.js";
import { age, count, moment, some, visible } from "./format.js";
import { button, command, dialog, empty, figure, finder, heading, here, pager, prose, queueLink, state, table, topicLink } from "./parts.js";
import { ROW_BYTES, valueOf } from "./record.js";

const JOB_ROWS = 50;
const REASON_ROWS = 8;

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
    plan.in_place > 0 && h("p", {}, `This queue alone gets ${some(plan.in_place, "job")} again, and the delivery count starts anew.`),
    plan.from_letters > 0 && h(again ? "p.bad" : "p", {}, `The topics get ${some(plan.from_letters, "job")} as new records, from the dead-letter topic.`, again),
    plan.discarded > 0 && h("p.bad", {}, `This gives up ${some(plan.discarded, "job")} for good.`),
    plan.interrupted && h("p.bad", {}, "There are more than could be counted."),
    plan.problems.map((text) => h("p.bad", {}, prose(text))),
  ];
}

const placeOf = ({ topic, partition, offset }) => `${visible(topic) || "a deleted topic"} / ${partition} / ${offset}`;

// Retries or discards one job, or else all that are shown, after a preview.
async function change({ name, shown, reason }, verb, job) {
  // Two jobs can have the same place, but not the same letter.
  const at = job?.letter?.topic ? job.letter : job;
  const which = job ? { job: `${at.topic}:${at.partition}:${at.offset}` } : { all: true, reason };
  // With the preview as its body, the change leaves out the jobs that die meanwhile.
  const send = (preview) => post(address(`queue/${verb.toLowerCase()}`, { name, state: shown === "delayed" && shown, ...which, planned: true, dry_run: !preview }), preview);
  const plan = await send();
  const all = reason ? `the jobs that died of “${visible(reason)}”` : "all dead jobs";
  dialog(`${verb} ${job ? `job ${placeOf(job)}` : all}?`, effects(plan), total(plan) > 0 && verb, async () => {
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

function place(job) {
  const { topic, letter, record } = job;
  const link = (at, text) => h("a", { href: address(`#/topics/${segment(at.topic)}/records`, { partition: String(at.partition), from: String(at.offset), open: 1 }) }, text);
  return [h("span.place", {}, record && topic && may("read", topic) ? link(job, placeOf(job)) : placeOf(job)),
    letter?.topic && may("read", letter.topic) && h("small.note", {}, link(letter, "DLQ\u00a0copy"))];
}

// Decodes the values that name a schema. A job whose record is gone is read in the dead-letter topic.
async function decodeJobs(jobs) {
  const each = (records) => Promise.all([...Map.groupBy(records, ({ topic }) => topic).values()].map((own) => decode(own, ROW_BYTES)));
  const readable = jobs.filter(({ record }) => record);
  await each(readable.map(({ record }) => record));
  const gone = readable.filter(({ record, letter }) => record.decoded?.undecodable && letter?.topic);
  await each(gone.map((job) => (job.record = { ...job.record, ...job.letter })));
}

function jobTable(view, jobs) {
  const { name, shown } = view;
  const value = ({ record }) => (record ? h("code.job", {}, schemaTag(seen(record).value_schema), valueOf(seen(record))) : h("span.quiet", {}, "not readable"));
  const first = (job) => [place(job), value(job)];
  const verbs = [shown === "dead" && mayInGroup("group", name) && "Retry", ["dead", "delayed"].includes(shown) && mayInGroup("group_alter", name) && "Discard"];
  const actions = (job) => (job.topic || job.letter?.topic) && verbs.filter(Boolean).map((verb, at) =>
    [at > 0 && " · ", changeButton(verb, () => change(view, verb, job), "plain", `${verb} ${placeOf(job)}`)]);
  if (shown === "delayed" || shown === "locked") {
    return table("Jobs", ["Job:name", "Value:name", "Deliveries:number.extra", `${shown === "locked" ? "Lock ends" : "Ready"} in:number`, "Change:number.unnamed"],
      jobs.map((job) => [...first(job), count(job.deliveries), age(job.left_ms == null ? null : job.left_ms / 1000), actions(job)]));
  }
  return table("Jobs", ["Job:name", "Value:name.extra", "Reason:name", "Deliveries:number.extra", "Died:moment.extra", "Change:number.unnamed"],
    jobs.map((job) => [...first(job), visible(job.reason ?? "") || "–", count(job.deliveries), job.died_ms == null ? "–" : moment(job.died_ms), actions(job)]));
}

// The most frequent reasons. Each leads to its jobs.
function reasonTable(chosen, { reasons = [], without_reason: without }) {
  const others = reasons.slice(REASON_ROWS);
  const rows = reasons.slice(0, REASON_ROWS).map(({ reason, jobs }) => [h("a", { href: here({ reason, skip: 0 }) }, visible(reason)), count(jobs)]);
  if (others.length) rows.push([some(others.length, "other reason"), count(others.reduce((sum, { jobs }) => sum + jobs, 0))]);
  if (without > 0) rows.push(["Not counted: the queue keeps the reasons of the newest 1,000 deaths", count(without)]);
  return chosen ? h("p", {}, `Only the jobs that died of “${visible(chosen)}”. `, h("a", { href: here({ reason: "", skip: 0 }) }, "Show all"))
    : rows.length > 0 && table("Reasons", ["Reason:name", "Dead jobs:number"], rows);
}

function settingsOf({ queue, topics, settings }) {
  const letters = settings.dead_letter && [topicLink(settings.dead_letter), settings.remember_dead === false && " (the queue forgets these jobs)"];
  const pairs = [
    ["Topics", topicLinks(topics)], ["Dead-letter topic", letters || "none"], ["Deliveries", count(settings.deliveries)],
    ["Retry delay", `${count(settings.retry_delay_ms / 1000)} s, doubled each time`], ["Lock", `${count(settings.lock_ms / 1000)} s`],
    ["In flight", settings.ordered ? "1 for each partition, in order" : `at most ${count(settings.max_locked)} for each partition`], ["Isolation", settings.isolation],
    ["Longest delay", settings.delay_max_ms ? `${count(settings.delay_max_ms / 1000)} s` : "none: delays of producers are ignored"],
    ["Offsets", h("a", { href: `#/groups/${segment(queue)}` }, "Show or reset them")],
  ];
  return h("dl.card.pairs", {}, pairs.map(([name, value]) => [h("dt", {}, name), h("dd", {}, value)]));
}

export function queue(query, name) {
  const [shown, skip] = [query.state || "dead", Number(query.skip) || 0];
  const view = { name, shown, reason: shown === "dead" && query.reason };
  const tab = (text) => h("a", { href: here({ state: text.toLowerCase(), skip: 0, reason: "" }), "aria-current": text.toLowerCase() === shown && "page" }, text);
  const page = async () => {
    const order = shown === "dead" && "newest";
    const listed = await ask("queue/jobs", { name, state: shown, order, reason: view.reason, skip, limit: JOB_ROWS, value_max: ROW_BYTES });
    await decodeJobs(listed.jobs);
    return listed;
  };
  return {
    title: name,
    load: () => Promise.all([ask("queue", { name }), page()]),
    draw: ([found, { jobs, more, incomplete, ...counted }]) => [
      heading(visible(name), mayInGroup("group_delete", name) && button("Delete", () => deleteGroup(name, found))),
      h("dl.figures", {},
        figure("Ready", count(found.ready)), figure("Oldest ready", oldest(found)), figure("Locked", count(found.locked)),
        figure("Delayed", count(found.delayed)), figure("Dead", atLeast(found, dead(found))), figure("Deaths so far", count(found.died ?? found.dead))),
      found.lost > 0 && h("p.bad", {}, `${some(found.lost, "job was", "jobs were")} deleted before a worker had finished them.`),
      h("nav.tabs", { "aria-label": "Jobs by state" }, ["Dead", "Delayed", "Locked", (found.dying > 0 || shown === "dying") && "Dying"].filter(Boolean).map(tab)),
      shown === "dead" && jobs.length > 0 && h("div.bar", {},
        mayInGroup("group", name) && changeButton("Retry all", () => change(view, "Retry"), "main"),
        mayInGroup("group_alter", name) && changeButton("Discard all", () => change(view, "Discard"), "")),
      reasonTable(view.reason, counted),
      incomplete && h("p.bad", {}, `Jobs may be missing, since ${view.reason ? "their reasons are no longer kept, " : ""}you may not read their topics, or ${
        shown === "delayed" ? "the backlog is too long to be searched" : "the dead-letter topic can't be read"}.`),
      jobs.length ? jobTable(view, jobs) : empty(skip || view.reason ? "This page has no jobs" : `No job is ${shown}`),
      (more || skip > 0) && h("p.foot", {},
        jobs.length > 0 && h("span", {}, `${count(skip + 1)}–${count(skip + jobs.length)}`),
        skip > 0 && h("a", { href: here({ skip: 0 }) }, "First page"),
        more && h("a", { href: here({ skip: skip + jobs.length }) }, "Next page")),
      h("h2", {}, "Settings"),
      settingsOf(found),
    ],
  };
}
