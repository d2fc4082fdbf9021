// The parts that pages are made of: tables, fields and dialogs.

import { ROWS, address, hasRole, pageQuery, segment } from "./api.js";
import { h, patch, tell } from "./dom.js";
import { count, visible } from "./format.js";

export const button = (text, onclick, kind = "") => h(`button.${kind}`, { type: "button", onclick }, text);
export const heading = (title, ...actions) => h("div.heading", {}, h("h1", {}, title), actions);
export const state = (kind, text) => h(`span.state.${kind}`, {}, text);
export const empty = (title, ...more) => h("div.card.empty", {}, h("p", {}, h("strong", {}, title)), more);
export const topicLink = (name) => h("a", { href: `#/topics/${segment(name)}` }, name);
export const topicLinks = (names) => names.map((name, at) => [at > 0 && ", ", topicLink(name)]);
export const queueLink = (name) => h("a", { href: `#/queues/${segment(name)}` }, visible(name));
export const nodeLink = (name) => (hasRole("viewer") ? h("a", { href: `#/nodes/${segment(name)}` }, name) : name);

// Lines break only between words, so that no flag is split at its dash.
const code = (text) => h("code.words", {}, text.split(" ").map((word, at) => [at > 0 && " ", h("span", {}, word)]));

// A node's text, in which `commands` are marked.
export const prose = (text) => visible(text).split("`").map((part, at) => (at % 2 ? code(part) : part));

export const problem = (error) => [
  h("p.bad", {}, prose(error.message)), error.next && h("p.quiet", {}, "Next: ", prose(error.next)),
];

// The address of this page with some parameters changed.
export const here = (changes) => address(location.hash.split("?")[0], { ...pageQuery(), ...changes });

// A column is "Heading:classes". Its width is given by a class, so that it stays while figures
// change. Those of class "extra" are left out on phones.
export function table(name, columns, rows) {
  const parts = columns.map((column) => column.split(/:(?=[a-z.-]*$)/));
  const kinds = parts.map(([, kind = ""]) => kind);
  const head = parts.map(([text], at) => h(`th.${kinds[at]}`, { scope: "col" }, h("span", {}, text)));
  const body = rows.map((row) => h("tr", {}, row.map((cell, at) => h(`td.${kinds[at]}`, {}, cell))));
  return h("div.card.wide", { role: "group", "aria-label": name, tabindex: 0 },
    h("table", {}, h("thead", {}, h("tr", {}, head)), h("tbody", {}, body)));
}

// Says which rows are shown. `next` has the parameters of the next page, if there can be one.
export function pager(query, { rows, total }, next) {
  const skip = Number(query.skip) || 0, end = skip + rows.length;
  return (total > ROWS || skip > 0) && h("p.foot", {},
    h("span", {}, `${count(skip + 1)}–${count(end)} of ${count(total)}`),
    skip > 0 && h("a", { href: here({ skip: 0, after: "" }) }, "First page"),
    next && end < total && h("a", { href: here({ ...next, skip: end }) }, "Next page"));
}

export function choice(label, chosen, options, change) {
  return h("label", {}, label, h("select", { onchange: (event) => change(event.target.value) },
    options.map(([value, text = value]) => h("option", { value, selected: value === chosen }, text))));
}

export const field = (label, name, more = {}, kind = "") =>
  h(`label.grows.${kind}`, {}, label, h("input", { name, autocomplete: "off", spellcheck: "false", ...more }));

let typing;

// The fields above a list.
export function finder(what, query, orders) {
  const go = (changes) => location.replace(here({ ...changes, after: "", skip: 0 }));
  const oninput = ({ target }) => {
    clearTimeout(typing);
    typing = setTimeout(() => target.isConnected && go({ contains: target.value.trim() }), 200);
  };
  return h("div.bar", {},
    field(`Find a ${what}`, "contains", { type: "search", value: query.contains, placeholder: "Any part of its name", oninput }),
    orders && choice("Sorted by", query.sort, orders.map((order) => [order]), (sort) => go({ sort })));
}

export const figure = (name, value, kind = "") => h("div.card", {}, h("dt", {}, name), h(`dd.value.${kind}`, {}, value));

export async function copy(text) {
  try {
    await navigator.clipboard.writeText(text);
    tell("Copied.");
  } catch {
    // Pages without TLS have no clipboard, except on the user's own machine.
    dialog("Copy this", h("textarea", { readonly: true, "aria-label": "Text to copy" }, text)).querySelector("textarea").select();
  }
}

export function command(text) {
  return h("div.command", {}, h("div", {}, text.split("\n").map(code)), button("Copy", () => copy(text), "plain"));
}

// A form that stays, with the error, if `act` fails.
export function form(content, buttons, act) {
  const told = h("div", { role: "alert" });
  let isBusy = false;
  const onsubmit = async (event) => {
    event.preventDefault();
    if (isBusy) return;
    isBusy = true;
    await act(Object.fromEntries(new FormData(event.target))).catch((error) => patch(told, problem(error)));
    isBusy = false;
  };
  return h("form.fields", { onsubmit }, content, told, h("div.buttons", {}, buttons));
}

// Opens a dialog. It is outside the page, which goes on refreshing behind it.
export function dialog(title, content, verb, act) {
  const buttons = [button(verb ? "Cancel" : "Close", () => box.close()), verb && h("button.main", {}, verb)];
  const box = h("dialog", { "aria-label": title, onclose: () => box.remove() },
    h("h2", {}, title), form(content, buttons, async (said) => { await act(said); box.close(); }));
  document.body.append(box);
  box.showModal();
  return box;
}
