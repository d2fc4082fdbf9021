// Deletes a topic, a group or a queue, once the user has seen what is lost and has typed its name.

import { address, ask, list, request, segment } from "./api.js";
import { h, tell } from "./dom.js";
import { bytes, count, some, visible } from "./format.js";
import { dialog, field } from "./parts.js";

const LOSSES_MAX = 12;

function confirm(what, name, losses, path, check) {
  const shown = losses.filter(Boolean);
  dialog(`Delete the ${what} ${visible(name)}?`, [
    shown.slice(0, LOSSES_MAX).map((text) => h("p.bad", {}, text)),
    shown.length > LOSSES_MAX && h("p.bad", {}, `There are ${count(shown.length - LOSSES_MAX)} more such losses.`),
    field("Type its name to confirm", "name", { required: true }),
  ], "Delete", async (said) => {
    if (said.name !== visible(name)) throw new Error("That is not its name.");
    await check?.();
    await request(path, { method: "DELETE" });
    tell("Deleted.");
    location.hash = `#/${what}s`;
  });
}

const jobs = (queue) => `${count(queue.ready)} ready, ${count(queue.delayed)} delayed and ${count(queue.dead_waiting ?? queue.dead)} dead jobs`;

async function checkJobs(name, shown) {
  const now = await ask("queue", { name });
  const counts = (queue) => [queue.ready + queue.delayed + queue.locked, queue.dying + (queue.dead_waiting ?? queue.dead)];
  if (counts(now).some((number, at) => number > counts(shown)[at])) throw new Error(`Nothing was deleted: it now has ${jobs(now)}. Cancel, and begin again.`);
}

export const deleteGroup = (name, queue, group) => confirm(queue ? "queue" : "group", name, [queue
  ? `Its settings are lost, and it forgets ${jobs(queue)}. Their records stay in the topics.`
  : `Its committed offsets in ${some(group.positions.length, "partition")} are lost. Its consumers then begin where their settings say.`,
], address("group", { name }), queue ? () => checkJobs(name, queue) : undefined);

export async function deleteTopic(name) {
  const path = `topics/${segment(name)}`;
  // This fails for a protected topic.
  const { id } = await (await request(address(path, { dry_run: true }), { method: "DELETE" })).json();
  const [topics, groups, queues] = await Promise.all([
    list("topics", { prefix: name, limit: 1, fresh: true }), list("groups", { topic: name, fresh: true }), list("queues", { fresh: true }),
  ]);
  const [{ records, bytes: size }] = topics.rows;
  const ofQueue = (one) => [
    one.topics.includes(name) && `The queue ${visible(one.queue)} loses its jobs in this topic. In all it has ${jobs(one)}.`,
    one.settings.dead_letter === name && `The queue ${visible(one.queue)} loses its dead letters, and can copy no more.`,
    one.settings.dead_letter !== name && one.letter_topics?.includes(name) && `The queue ${visible(one.queue)} loses its older dead letters.`,
  ];
  confirm("topic", name, [
    `${records == null ? "Its records" : some(records, "record")} (${bytes(size)}) will be deleted for good.`,
    ...queues.rows.flatMap(ofQueue),
    ...groups.rows.map((one) => one.protocol !== "queue" && one.lag !== 0 && `The group ${visible(one.group)} has not read ${one.lag == null ? "all" : count(one.lag)} of them.`),
    (groups.total > groups.rows.length || queues.total > queues.rows.length) && "Further groups and queues may lose records.",
  ], address(path, { id }));
}
