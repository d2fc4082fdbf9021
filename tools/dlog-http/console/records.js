// A topic's records: the newest, those from some point on, a search, and what comes live. No stream
// is held open, since a browser has only six connections to a host for all its tabs.

import { ROWS, address, ask, list, request, segment } from "./api.js";
import { COLUMN_BYTES, chooseColumns, columnNames, columnsOf } from "./columns.js";
import { decode, seen } from "./decoded.js";
import { h, redraw, refresh, tell } from "./dom.js";
import { count, moment, some, visible, zone } from "./format.js";
import { button, choice, empty, here, prose } from "./parts.js";
import { ROW_BYTES, row, toggle } from "./record.js";
import { searchFields, searchHelp, searchOf } from "./search.js";
import { isOffset, startField, startOf, startText } from "./start.js";
import { topicHead } from "./topics.js";

const PAGE = 50;
// The most partitions that a node merges.
const MERGED = 100;
// How often a page that stays open asks for added partitions.
const COUNT_EVERY_MS = 10000;
const ORDERS = [["", "newest first"], ["earliest", "oldest first"]];

// Each run of partitions that can be merged, and the single ones of the chosen run.
function partitionChoices(total, chosen) {
  const numbers = (from, to, step) => Array.from({ length: Math.ceil((to - from) / step) }, (_, at) => from + at * step);
  const first = Math.floor((parseInt(chosen) || 0) / MERGED) * MERGED;
  const runs = total > MERGED ? numbers(0, total, MERGED).map((from) => [`${from}-${Math.min(total, from + MERGED) - 1}`]) : [["", "all"]];
  return [...runs, ...numbers(first, Math.min(total, first + MERGED), 1).map((one) => [String(one)])];
}

// A cursor such as "0:17,1:5,*@7" as its offsets by partition, and what follows them.
function parseCursor(text) {
  const [, offsets, rest] = text.match(/^(.*?)((?:,\*)?(?:@\d+)?)$/);
  return { offsets: new Map(offsets.split(",").map((part) => part.split(":").map(Number))), rest };
}

// Saves the whole records of which the page shows the beginnings. `cursor` says from which topic of
// this name they are.
async function download(path, filter, shown, cursor) {
  const [parts, topicId] = [[...Map.groupBy(shown, (record) => record.partition)], parseCursor(cursor).rest.replace(",*", "")];
  const side = (pick) => parts.map(([partition, all]) => `${partition}:${pick(all.map((record) => record.offset))}`).join() + topicId;
  const span = { from: side((offsets) => Math.min(...offsets)), to: side((offsets) => Math.max(...offsets) + 1) };
  const answer = await request(address(path, { ...filter, ...span, summary: true }), { headers: { accept: "application/x-ndjson" } });
  const text = await answer.text();
  const summary = text.lastIndexOf('{"summary":');
  if (summary < 0) throw new Error("The download broke off. Try again.");
  const href = URL.createObjectURL(new Blob([text.slice(0, summary)], { type: "application/x-ndjson" }));
  h("a", { href, download: `${shown[0].topic}.ndjson` }).click();
  setTimeout(() => URL.revokeObjectURL(href), 60000);
}

export function records(query, topic) {
  const { from = "", contains } = query;
  const columns = columnsOf(query);
  const path = `topics/${segment(topic)}/records`;
  const filter = { contains, where: query.where.filter(Boolean) };
  const [isSearch, isHead] = [Boolean(contains || filter.where.length), !from && !query.page];
  let isLive = isHead && Boolean(query.live), isStopped = false;
  let shown = [], partitions, countedAt, partition, last, end, refusal, typo, searched = 0, skipped = 0, warnings = [];

  const valueMax = columns.length ? COLUMN_BYTES : ROW_BYTES;
  const read = (span) => ask(path, { partition, value_max: valueMax, ...filter, ...span });
  const isFilling = () => !last || (last.left > 0 && shown.length < PAGE && !isStopped && isSearch && !isLive);

  async function readOn() {
    const [at, most] = [last?.next ?? query.page, PAGE - shown.length];
    last = await read(from ? { from: at ?? from, count: most } : { to: at, newest: most });
    end ??= last.end;
    warnings = last.warnings ?? warnings;
    searched += last.searched?.records ?? 0;
    shown.push(...last.records);
  }

  // Reads only the partitions whose ends have moved. If more has come than a page holds, the page
  // jumps to the newest, so that it never has a hidden gap.
  async function readNew() {
    const page = await read({ from: end, newest: ROWS }).catch((error) => {
      if (![410, 416].includes(error.status)) throw error;
    });
    // The topic was recreated, or its records were deleted.
    if (!page) {
      [shown, last, end] = [[]];
      return readOn();
    }
    end = page.end;
    searched += page.searched?.records ?? 0;
    skipped += page.left ?? 0;
    shown = [...page.records, ...(page.left ? [] : shown)];
    // Added partitions are only in the newer cursor.
    const { offsets, rest } = parseCursor(page.next);
    const next = new Map([...offsets, ...(page.left ? [] : parseCursor(last.next).offsets)]);
    const dropped = shown.splice(ROWS);
    for (const record of dropped.toReversed()) next.set(record.partition, record.offset + 1);
    last = { ...last, next: [...next].map((part) => part.join(":")).join() + rest, left: (last.left ?? 0) + (page.left ?? 0) + dropped.length };
  }

  async function load() {
    if (!partitions || Date.now() - countedAt > COUNT_EVERY_MS) {
      [partitions, countedAt] = [(await list(`topics/${segment(topic)}/partitions`, { limit: 1 })).total, Date.now()];
    }
    partition = query.partition ?? partitionChoices(partitions)[0][0];
    const isFirst = !last;
    try {
      if (isFilling()) await readOn(); else if (isHead) await readNew();
    } catch (error) {
      // The form stays, so that a condition or a start can be corrected.
      const isTyped = [400, 416].includes(error.status) || error.code === "unknown_partition";
      if (!isFirst || !(isSearch || from) || !isTyped) throw error;
      const isOfSeveral = error.status === 416 && partitions > 1 && !/^\d+$/.test(partition);
      refusal = `${error.message}${isOfSeveral ? ". Each partition has its own offsets: choose one." : ""}`;
    }
    if (isFirst && query.open && shown.length) await toggle(shown[0]);
    // A registry that is slow to answer holds back no page.
    const fresh = shown.filter((record) => !record.decoded);
    decode(fresh, valueMax).then(() => fresh.some((record) => record.decoded) && redraw());
  }

  // Some whole records, for the names of their fields.
  async function sample() {
    const whole = await Promise.all(shown.slice(0, 5).map((one) => ask(`${path}/${one.partition}/${one.offset}`, { value_max: COLUMN_BYTES })));
    await decode(whole, COLUMN_BYTES);
    return whole.map(seen);
  }

  function switchLive() {
    if (!isHead) return location.assign(here({ live: 1, from: "", page: "", open: "" }));
    isLive = !isLive;
    history.replaceState(null, "", here({ live: isLive && 1 }));
    redraw();
    if (isLive) refresh();
  }

  function bar() {
    const go = (changes) => location.assign(here({ ...changes, page: "", open: "" }));
    const onsubmit = (event) => {
      event.preventDefault();
      const typed = event.target.elements.start.value.trim();
      const start = typed === startText(from) ? {} : typed ? startOf(typed) : { from: "" };
      typo = !start && `Can't go to “${typed}”. Write a time or an offset like 2026-03-01 14:05, 1h ago or 3390.`;
      if (start) go({ ...searchOf(event.target), ...start, ...(start.from && { live: "" }) });
      redraw();
    };
    return h("form.bar", { onsubmit },
      choice("Order", from && "earliest", ORDERS, (value) => go({ from: value, live: "" })),
      choice("Partition", partition, partitionChoices(partitions, partition), (value) => go({ partition: value, from: (refusal || !isOffset(from)) && from })),
      startField(from),
      searchFields(contains, filter.where),
      h("button", {}, "Find"),
      chooseColumns(columns, sample),
      h("button.live", { type: "button", "aria-pressed": String(isLive), onclick: switchLive }, "Live"));
  }

  function progress() {
    if (isLive) return skipped ? `Live. More came than a page holds, so it has jumped over ${some(skipped, "record")}.` : "Live: new records appear at the top.";
    const of = last.compacted ? "of at most" : "of";
    if (!isSearch) return shown.length > 0 && `${some(shown.length, "record")}${last.left ? ` ${of} ${count(shown.length + last.left)}` : ""}.`;
    if (!last.left) return `Found ${count(shown.length)} in ${query.page ? "the remaining" : "all"} ${some(searched, "record")}.`;
    return `Looked at ${count(searched)} ${of} ${count(searched + last.left)} records, ${from ? "up" : "back"} to ${moment(last.searched.until)}.`;
  }

  function none() {
    if (isSearch) return empty(last.left ? "None found so far" : "None found", warnings.map((text) => h("p.quiet", {}, prose(text))));
    return isHead ? empty("No record yet", h("p.quiet", {}, "Waiting… The first one shows here by itself.")) : empty("No record from there on");
  }

  function drawRefusal() {
    const reason = h("div.card.reason", { role: "alert" }, h("p.bad.sentence", {}, visible(typo || refusal)));
    return [topicHead(topic, "Records"), bar(), h("p.foot", {}, h("span"), searchHelp()), reason];
  }

  function draw() {
    if (typo || refusal) return drawRefusal();
    const further = !isFilling() && !isLive && last.left > 0;
    const next = () => further && h("a", { href: here({ page: last.next, open: "" }) }, isSearch ? "Look further" : "Next page");
    // The same place, read in the other direction.
    const place = query.page ?? (/^(@|\d)/.test(from) && from);
    const back = place && h("a", { href: here({ from: from ? "" : "earliest", page: place, open: "" }) }, from ? "Earlier records" : "Later records");
    const names = [h("span", {}, `Time (${zone()})`), h("span", {}, "Partition / offset"), h("span", {}, "Key"), columns.length ? columnNames(columns) : h("span", {}, "Value"), h("span.size", {}, "Size")];
    return [
      topicHead(topic, "Records"),
      bar(),
      h("p.foot", {}, h("span", {}, progress()),
        isFilling() && button("Stop", () => { isStopped = true; redraw(); }, "plain"),
        searchHelp(),
        shown.length > 0 && button("Download as NDJSON", () => download(path, filter, shown, last.next).catch((error) => tell(error.message)), "plain"),
        back, next()),
      shown.length ? h("div.card", {}, h("div.record.names", { "aria-hidden": "true" }, names), h("ol.records", {}, shown.map((record) => row(record, columns)))) : none(),
      further && shown.length > 15 && h("p.foot", {}, h("span"), next()),
    ];
  }

  const every = () => !refusal && (isFilling() ? 1 : (isLive || (isHead && !isSearch && !shown.length)) && 1000);
  return { title: topic, load, draw, every };
}
