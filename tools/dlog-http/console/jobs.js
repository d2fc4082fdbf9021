// The jobs of a queue in one state: their table, and their retry or discard.

import { address, ask, may, mayInGroup, post, segment } from "./api.js";
import { decode, schemaTag, seen } from "./decoded.js";
import { h, redraw, refresh, tell } from "./dom.js";
import { age, count, moment, second, some, visible, zone } from "./format.js";
import { dialog, empty, field, here, prose, table } from "./parts.js";
import { ROW_BYTES, shownKey, valueOf } from "./record.js";

const JOB_ROWS = 50;
const REASON_ROWS = 8;
// A node sorts only so many delayed jobs by their times.
const SORTED_MAX = 10000;

// By state: each verb with its call, the right that it needs, and the text of its result.
const DISCARD = { verb: "Discard", call: "discard", right: "group_alter", done: "Discarded" };
const CHANGES = {
  dead: [{ verb: "Retry", call: "retry", right: "group", done: "Retried" }, DISCARD],
  delayed: [{ verb: "Run", label: "Run now", call: "retry", right: "group_alter", done: "Enqueued" }, DISCARD],
};
const changesOf = ({ name, state }) => (CHANGES[state] ?? []).filter(({ right }) => mayInGroup(right, name));

const total = (report) => report.in_place + report.from_letters + report.discarded;
const placeOf = ({ topic, partition, offset }) => `${visible(topic) || "a deleted topic"} / ${partition} / ${offset}`;

// Two jobs can have the same place, but not the same letter.
function idOf(job) {
  const at = job.letter?.topic ? job.letter : job;
  return at.topic && `${at.topic}:${at.partition}:${at.offset}`;
}

function effects(state, plan) {
  const again = plan.other_readers.length > 0 && ` These read the same topics, and get them again: ${visible(plan.other_readers.join(", "))}.`;
  const inPlace = some(plan.in_place, "job");
  return [
    plan.in_place > 0 && h("p", {}, state === "delayed" ? `Workers get ${inPlace} at once. That can't be undone.`
      : `This queue alone gets ${inPlace} again, and the delivery count starts anew.`),
    plan.from_letters > 0 && h(again ? "p.bad" : "p", {}, `The topics get ${some(plan.from_letters, "job")} as new records, from the dead-letter topic.`, again),
    plan.discarded > 0 && h("p.bad", {}, `This gives up ${some(plan.discarded, "job")} for good.`),
    plan.interrupted && h("p.bad", {}, "There are more than could be counted."),
    plan.problems.map((text) => h("p.bad", {}, prose(text))),
  ];
}

function subject({ state, reason }, jobs) {
  if (jobs) return jobs.length === 1 ? `job ${placeOf(jobs[0])}` : some(jobs.length, "job");
  return reason ? `the jobs that died of “${visible(reason)}”` : `all ${state} jobs`;
}

// Changes these jobs, or else all of the view, after a preview.
async function change(view, { verb, label = verb, call, done }, jobs) {
  const { name, state, reason } = view;
  const which = jobs ? { job: jobs.map(idOf) } : { all: true, reason };
  // With the preview as its body, the change leaves out the jobs that die meanwhile.
  const send = (preview) => post(address(`queue/${call}`, { name, state: state === "delayed" && state, ...which, planned: true, dry_run: !preview }), preview);
  const plan = await send();
  dialog(`${verb} ${subject(view, jobs)}?`, effects(state, plan), total(plan) > 0 && label, async () => {
    let report, changed = 0;
    do {
      report = await send(plan);
      changed += total(report);
    } while (report.interrupted && !report.problems.length);
    const text = `${done} ${some(changed, "job")}.`;
    view.selected.clear();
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
    record?.key != null && h("small.place", {}, "key ", h("code", {}, shownKey(seen(record), 100))),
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

export async function loadJobs({ name, state, reason, search, skip }) {
  const isSorted = state === "delayed" && !search && skip + JOB_ROWS < SORTED_MAX;
  const order = state === "dead" ? "newest" : isSorted && "due";
  const listed = await ask("queue/jobs", { name, state, order, reason, search, skip, limit: JOB_ROWS, value_max: ROW_BYTES });
  await decodeJobs(listed.jobs);
  // The next page would have another order.
  return { ...listed, more: listed.more && !(isSorted && skip + 2 * JOB_ROWS >= SORTED_MAX) };
}

const deliveries = (job) => job.deliveries > 0 && h("small", {}, `after ${some(job.deliveries, "delivery", "deliveries")}`);
const why = (job) => [visible(job.reason ?? "") || "–", deliveries(job)];
const left = (job) => (job.left_ms == null ? "–" : `${age(job.left_ms / 1000)} left`);
const due = ({ due_ms: ms }) => (ms == null ? "–" : [second(ms), h("small", {}, `in ${age(Math.max(0, ms - Date.now()) / 1000)}`)]);

// The columns between the value and the buttons, each with its cell.
function columnsOf(state) {
  const death = [["Reason:why", why], [`Died (${zone()}):moment`, (job) => (job.died_ms == null ? "–" : moment(job.died_ms))]];
  return {
    ready: [["Deliveries:number.extra", (job) => count(job.deliveries ?? 0)]],
    locked: [["Delivery:number.extra", (job) => count(job.deliveries)], ["Lock:number", left]],
    delayed: [["Last failure:why", (job) => (job.deliveries > 0 ? why(job) : h("span.quiet", {}, "none: it is scheduled"))], [`Due (${zone()}):moment`, due]],
  }[state] ?? death;
}

function checkbox({ selected }, label, jobs) {
  const ids = jobs.map(idOf).filter(Boolean);
  const onchange = ({ target }) => {
    for (const id of ids) if (target.checked) selected.add(id); else selected.delete(id);
    redraw();
  };
  return ids.length > 0 && h("input", { type: "checkbox", "aria-label": label, checked: ids.every((id) => selected.has(id)), onchange });
}

function jobTable(view, jobs) {
  const [changes, columns] = [changesOf(view), columnsOf(view.state)];
  const value = ({ record }) => (record ? h("code.job", {}, schemaTag(seen(record).value_schema), valueOf(seen(record))) : h("span.quiet", {}, "not readable"));
  const names = ["Job:job", "Value:name", ...columns.map(([name]) => name)];
  const cells = (job) => [place(job), value(job), ...columns.map(([, cell]) => cell(job))];
  if (!changes.length) return table("Jobs", names, jobs.map(cells));
  const actions = (job) => idOf(job) && changes.map((one, at) =>
    [at > 0 && " · ", changeButton(one.label ?? one.verb, () => change(view, one, [job]), "plain", `${one.label ?? one.verb} ${placeOf(job)}`)]);
  return table("Jobs", ["Select:pick.unnamed", ...names, "Change:number.unnamed"],
    jobs.map((job) => [checkbox(view, `Select ${placeOf(job)}`, [job]), ...cells(job), actions(job)]));
}

// The most frequent reasons. Each leads to its jobs.
function reasonTable({ state, reason: chosen }, { reasons = [], without_reason: without }) {
  const others = reasons.slice(REASON_ROWS);
  const rows = reasons.slice(0, REASON_ROWS).map(({ reason, jobs }) => [h("a", { href: here({ state, reason, skip: 0 }) }, visible(reason)), count(jobs)]);
  if (others.length) rows.push([some(others.length, "other reason"), count(others.reduce((sum, { jobs }) => sum + jobs, 0))]);
  if (without > 0) rows.push(["Not counted: the queue keeps the reasons of the newest 1,000 deaths", count(without)]);
  return chosen ? h("p.told", {}, `Only the jobs that died of “${visible(chosen)}”. `, h("a", { href: here({ reason: "", skip: 0 }) }, "Show all"))
    : rows.length > 0 && table("Reasons", ["Reason:name", "Dead jobs:number"], rows);
}

function bar(view, jobs) {
  const { state, search, selected } = view;
  const chosen = jobs.filter((job) => selected.has(idOf(job)));
  const onsubmit = (event) => {
    event.preventDefault();
    location.assign(here({ state, search: event.target.elements.search.value, skip: 0 }));
  };
  // A search narrows only the page, so beside it "all" would mislead.
  const changes = chosen.length || (jobs.length && !search) ? changesOf(view) : [];
  const changeAll = (one, at) => changeButton(`${one.verb} ${chosen.length ? `${chosen.length} selected` : "all"}`,
    () => change(view, one, chosen.length ? chosen : undefined), at ? "" : "main");
  return h("form.bar", { onsubmit },
    field("Search keys and values", "search", { type: "search", value: search }, "start"),
    h("button", {}, "Find"),
    jobs.length > 1 && changesOf(view).length > 0 && h("label.check.page", {}, checkbox(view, "Select this page", jobs), "Select this page"),
    changes.map(changeAll));
}

export function drawJobs(view, { jobs, more, incomplete, ...counted }) {
  const { state, reason, search, skip } = view;
  const cause = state === "dead" && !search ? "the dead-letter topic can't be read" : "there are too many to be searched";
  const none = search ? `No ${state} job has “${visible(search)}”` : skip || reason ? "This page has no jobs" : `No job is ${state}`;
  return [
    (jobs.length > 0 || search) && bar(view, jobs),
    !search && reasonTable(view, counted),
    incomplete && h("p.bad.told", {}, `Jobs may be missing, since ${reason ? "their reasons are no longer kept, " : ""}you may not read their topics, or ${cause}.`),
    jobs.length ? jobTable(view, jobs) : empty(none),
    (more || skip > 0) && h("p.foot", {},
      jobs.length > 0 && h("span", {}, `${count(skip + 1)}–${count(skip + jobs.length)}`),
      skip > 0 && h("a", { href: here({ state, skip: 0 }) }, "First page"),
      more && h("a", { href: here({ state, skip: skip + jobs.length }) }, "Next page")),
  ];
}
