// Shows the page of an address such as #/topics/orders, and keeps it fresh.
//
// A page is a function of its address. It returns `load`, which asks for data; `draw`, which makes
// elements of it; and `every`, which says after how many milliseconds to ask again, if at all.

import { ask, hasRole, known, may, pageQuery, refreshNodes } from "./api.js";
import { h, patch } from "./dom.js";
import { age, visible } from "./format.js";
import { group, groups, topicGroups } from "./groups.js";
import { keys } from "./keys.js";
import { login, logout, useLink } from "./login.js";
import { node, nodes } from "./nodes.js";
import { overview } from "./overview.js";
import { button, dialog, heading, problem } from "./parts.js";
import { queue, queues } from "./queues.js";
import { records } from "./records.js";
import { subject, subjects } from "./schemas.js";
import { settings } from "./settings.js";
import { partitions, topics, troubled } from "./topics.js";
import { users } from "./users.js";

const PAGES = [
  [/^$/, overview],
  [/^topics$/, topics],
  [/^topics\/([^/]+)$/, (query, name) => (may("read", name) ? records : partitions)(query, name)],
  [/^topics\/([^/]+)\/records$/, records],
  [/^topics\/([^/]+)\/keys$/, keys],
  [/^topics\/([^/]+)\/partitions$/, partitions],
  [/^topics\/([^/]+)\/groups$/, topicGroups],
  [/^topics\/([^/]+)\/settings$/, settings],
  [/^partitions$/, troubled],
  [/^groups$/, groups],
  [/^groups\/([^/]+)$/, group],
  [/^queues$/, queues],
  [/^queues\/([^/]+)$/, queue],
  [/^users$/, users],
  [/^nodes$/, nodes],
  [/^nodes\/([^/]+)$/, node],
  [/^schemas$/, subjects],
  [/^schemas\/([^/]+)$/, subject],
];
// The path, name and minimum role of each section.
const PARTS = [
  ["", "Overview", "viewer"], ["topics", "Topics"], ["groups", "Groups"], ["queues", "Queues"], ["nodes", "Nodes", "viewer"],
  ["schemas", "Schemas"], ["users", "Users", "admin"],
];

const [top, main, notice] = ["top", "page", "notice"].map((id) => document.getElementById(id));
const path = () => location.hash.replace(/^#\/?/, "").split("?")[0];
const parts = () => PARTS.filter(([to, , role]) => known.session && hasRole(role) && (to !== "schemas" || may("read", "_schemas")));

// The page of the address, and the one on the screen. They differ until the first has its data.
let wanted, shown;
let timer, trouble, message, messageTimer;

function find() {
  const query = pageQuery();
  if (!path() && !hasRole("viewer")) history.replaceState(null, "", "#/topics");
  for (const [pattern, make] of PAGES) {
    const found = pattern.exec(path());
    if (found) return make(query, ...found.slice(1).map(decodeURIComponent));
  }
  throw Object.assign(new Error("There is no such page."), { status: 404 });
}

function drawTop() {
  const { cluster, user, logout: mayLeave } = known.session ?? {};
  const link = ([to, name]) => h("a", { href: `#/${to}`, "aria-current": path().split("/")[0] === to && "page" }, name);
  patch(top, [
    h("a.brand", { href: "#/" }, h("img", { src: "icon.svg", alt: "" }), "dlog"),
    known.session && h("nav", { "aria-label": "Pages" }, parts().map(link)),
    h("span.who", {}, [cluster, user].filter(Boolean).join(" · ")),
    mayLeave && button("Log out", logout, "plain"),
  ]);
}

function drawNotice() {
  const lines = message ? [h("p", {}, message)] : trouble;
  patch(notice, [lines && h("div.card", {}, lines)]);
}

function show(next) {
  const isOther = !shown?.at || shown.path !== next.path;
  shown = next;
  document.title = next.title ? `${visible(next.title)} · dlog` : "dlog";
  if (isOther) main.replaceChildren();
  patch(main, next.draw());
  main.classList.remove("stale");
  if (isOther) { (main.querySelector("[autofocus]") ?? main).focus({ preventScroll: true }); scrollTo(0, 0); }
}

function otherNodes() {
  const others = known.nodes.filter(({ address }) => address && address !== location.host);
  const link = ({ address, name }) => [" ", h("a", { href: `${location.protocol}//${address}/${location.hash}` }, name)];
  return others.length > 0 && h("p.others", {}, "Open the console of another node:", others.slice(0, 12).map(link));
}

// Shows what went wrong. Returns whether it makes sense to ask again.
function fail(error) {
  if (error.status === 401) {
    Object.assign(known, { session: null, nodes: [] });
    document.querySelector("dialog")?.close();
    show(login(error, Boolean(shown?.at)));
    return false;
  }
  const lines = [problem(error), !(error.status < 500) && otherNodes()];
  const title = { 403: "Not allowed", 404: "Not found" }[error.status];
  if (shown?.at && shown.path === path() && !title) {
    const ms = Date.now() - shown.at;
    trouble = [lines, h("p.quiet", {}, `What you see is from ${new Date(shown.at).toLocaleTimeString("sv")}, ${age(ms / 1000)} ago.`)];
    main.classList.add("stale");
  } else {
    const back = /^(groups|queues|nodes|schemas)\//.exec(path())?.[1] ?? "topics";
    const link = error.status < 500 && h("p", {}, h("a", { href: `#/${back}` }, `Show all ${back}`));
    show({ title, draw: () => [heading(title ?? "This page can't be shown"), h("div.card.reason", {}, lines, link)] });
  }
  return !(error.status < 500) || error.status === 429;
}

async function load() {
  const turn = wanted;
  clearTimeout(timer);
  turn.isDue = document.hidden || turn.isLoading;
  if (turn.isDue) return;
  turn.isLoading = true;
  const slow = setTimeout(() => {
    // A refresh may wait for a node that is down; that needs no message each time.
    if (turn === wanted) { trouble ??= [h("p.quiet", {}, `Asking ${location.host}…`)]; drawNotice(); }
  }, turn.page?.at ? 3000 : 1000);
  let pause;
  try {
    if (!known.session) {
      known.session = await ask("session");
      refreshNodes().catch(() => {});
    }
    const page = turn.page ??= find();
    drawTop();
    const data = await page.load();
    if (turn !== wanted) return;
    [trouble, page.at, pause] = [null, Date.now(), page.every ? page.every() : 5000];
    show({ path: path(), at: page.at, title: page.title, draw: () => page.draw(data) });
  } catch (error) {
    if (turn !== wanted) return;
    trouble = null;
    pause = fail(error) && 3000;
  } finally {
    clearTimeout(slow);
    turn.isLoading = false;
  }
  drawTop();
  drawNotice();
  if (pause || turn.isDue) timer = setTimeout(load, turn.isDue ? 0 : pause);
}

async function open() {
  await useLink();
  wanted = {};
  load();
}

// Notices within a second that a login has ended, also on a page that asks for nothing.
async function watchLogin() {
  const before = known.session;
  if (before?.closed && !document.hidden) {
    const now = await ask("session").catch((error) => error.status !== 401 && before);
    if (known.session === before && JSON.stringify(now) !== JSON.stringify(before)) {
      known.session = now || null;
      open();
    }
  }
  setTimeout(watchLogin, 800);
}

function showShortcuts() {
  const all = [["/", "Find"], ...parts().map(([, name], at) => [at + 1, name]), ["Esc", "Close a dialog"], ["?", "This list"]];
  dialog("Keys", h("dl.pairs", {}, all.map(([key, does]) => [h("dt", {}, h("kbd", {}, key)), h("dd", {}, does)])));
}

addEventListener("keydown", (event) => {
  // A closed dialog can keep the focus until the next frame.
  const isTyping = event.target.closest("dialog")?.open ?? event.target.matches("input, textarea, select");
  if (event.ctrlKey || event.metaKey || event.altKey || isTyping) return;
  const part = parts()[event.key - 1];
  if (part) location.hash = `#/${part[0]}`;
  else if (event.key === "/") main.querySelector("[type=search]")?.focus();
  else if (event.key === "?") showShortcuts();
  else return;
  event.preventDefault();
});
addEventListener("tell", ({ detail }) => {
  message = detail;
  clearTimeout(messageTimer);
  messageTimer = setTimeout(() => { message = null; drawNotice(); }, 4000);
  drawNotice();
});
addEventListener("hashchange", open);
addEventListener("login", open);
addEventListener("refresh", load);
addEventListener("redraw", () => shown.at && patch(main, shown.draw()));
document.addEventListener("visibilitychange", () => wanted?.isDue && load());
drawTop();
open();
watchLogin();
