// Shows a queue's settings, and creates, edits and pauses queues.

import { address, ask, known, mayInGroup, request, segment } from "./api.js";
import { h, refresh, tell } from "./dom.js";
import { count, duration, visible } from "./format.js";
import { button, dialog, field, topicLink, topicLinks } from "./parts.js";

const UNITS = Object.entries({ d: 86400000, h: 3600000, m: 60000, s: 1000, ms: 1 });
const DEFAULTS = { lock_ms: 30000, deliveries: 5, retry_delay_ms: 1000, delay_max_ms: 7 * 86400000, dead_letter: "", ordered: false };

function typed(ms) {
  const [unit, length] = UNITS.find(([, each]) => ms % each === 0);
  return ms ? `${ms / length}${unit}` : "0s";
}

function parsed(label, text) {
  const [, number, unit] = /^(\d+) ?(ms|[dhms])$/.exec(text.trim().replace(/^0$/, "0s")) ?? [];
  if (!unit) throw new Error(`${label}: write a length of time like 500ms, 30s, 10m, 2h or 7d.`);
  return number * Object.fromEntries(UNITS)[unit];
}

const fields = (settings) => [
  h("div.bar", {},
    field("Lock", "lock", { value: typed(settings.lock_ms), required: true }),
    field("Deliveries", "deliveries", { type: "number", min: 2, max: 1000, value: settings.deliveries, required: true })),
  h("div.bar", {},
    field("Retry delay", "retry", { value: typed(settings.retry_delay_ms), required: true }),
    field("Longest delay of a job", "delay", { value: typed(settings.delay_max_ms), required: true })),
  field("Dead-letter topic", "letters", { value: settings.dead_letter, placeholder: "none" }),
  h("label.check", {}, h("input", { type: "checkbox", name: "ordered", checked: settings.ordered }), "Ordered: one job at a time for each partition"),
];

// Only what was edited is sent, so that nobody else's change is undone.
function edited(before, said) {
  const after = {
    lock_ms: parsed("Lock", said.lock), deliveries: Number(said.deliveries), retry_delay_ms: parsed("Retry delay", said.retry),
    delay_max_ms: parsed("Longest delay", said.delay), dead_letter: said.letters.trim(), ordered: Boolean(said.ordered),
  };
  return Object.fromEntries(Object.entries(after).filter(([key, value]) => value !== (before[key] ?? "")));
}

const put = (name, body) => request(address("queue", { name }), { method: "PUT", body });

export function newQueue() {
  const open = () => dialog("New queue", [
    field("Name", "name", { required: true }),
    field("Topics", "topics", { required: true, placeholder: "with commas between them" }),
    fields(DEFAULTS),
    h("p.quiet", {}, "It begins at the first record of each topic."),
  ], "Create queue", async ({ name, topics, ...said }) => {
    // The same call would alter a queue that exists.
    const found = await ask("queue", { name }).catch((error) => { if (error.status !== 404) throw error; });
    if (found) throw new Error(`The queue ${visible(name)} exists already.`);
    await put(name, { topics: topics.split(/[\s,]+/).filter(Boolean), settings: edited(DEFAULTS, said) });
    location.hash = `#/queues/${segment(name)}`;
  });
  return (known.session.user || known.session.group.length > 0) && button("New queue", open, "main");
}

async function alter(name, settings, text) {
  await put(name, { settings });
  tell(text);
  refresh();
}

function edit({ queue, settings }) {
  dialog(`Edit ${visible(queue)}`, fields(settings), "Change", async (said) => {
    const changes = edited(settings, said);
    if (!(changes.delay_max_ms < settings.delay_max_ms)) return alter(queue, changes, "Changed.");
    const risk = changes.delay_max_ms ? "Waiting jobs that ask for more will die." : "Waiting jobs may run before their time.";
    dialog("Lower the longest delay?", h("p.bad", {}, risk), "Lower it", () => alter(queue, changes, "Changed."));
  });
}

function pause({ queue, settings: { paused } }) {
  const effect = paused ? "Its workers get jobs again." : "Its workers get no further jobs, and finish those that they have. Producers go on.";
  const verb = paused ? "Resume" : "Pause";
  dialog(`${verb} ${visible(queue)}?`, h("p", {}, effect), verb, () => alter(queue, { paused: !paused }, `${verb}d.`));
}

export const settingButtons = (found) => mayInGroup("group_alter", found.queue)
  && [button(found.settings.paused ? "Resume" : "Pause", () => pause(found)), button("Edit", () => edit(found))];

export function settingsOf({ queue, topics, settings }) {
  const letters = settings.dead_letter && [topicLink(settings.dead_letter), settings.remember_dead === false && " (the queue forgets these jobs)"];
  const pairs = [
    ["Topics", topicLinks(topics)], ["Dead-letter topic", letters || "none"], ["Deliveries", count(settings.deliveries)],
    ["Retry delay", settings.retry_delay_ms ? `${duration(settings.retry_delay_ms)}, doubled each time` : "none"], ["Lock", duration(settings.lock_ms)],
    ["In flight", settings.ordered ? "1 for each partition, in order" : `at most ${count(settings.max_locked)} for each partition`], ["Isolation", settings.isolation],
    ["Longest delay", settings.delay_max_ms ? duration(settings.delay_max_ms) : settings.delay_max_is_default ? "none: a delayed job is dead" : "none: delays of producers are ignored"],
    ["Offsets", h("a", { href: `#/groups/${segment(queue)}` }, "Show or reset them")],
  ];
  return h("dl.card.pairs", {}, pairs.map(([name, value]) => [h("dt", {}, name), h("dd", {}, value)]));
}
