// Creates and updates the elements of all pages. Data from users only becomes text, never HTML.

const SVG = ["svg", "path"];
const EVENTS = ["onclick", "onchange", "oninput", "onsubmit"];

const present = (children) => children.flat(9).filter((child) => child != null && child !== false && child !== "");

// Creates an element, for example h("td.number", { title: "…" }, "text", child). With `data-key`,
// it stays the same element while its siblings come and go.
export function h(tag, attributes = {}, ...children) {
  const [name, ...classes] = tag.split(".");
  const element = SVG.includes(name)
    ? document.createElementNS("http://www.w3.org/2000/svg", name) : document.createElement(name);
  element.classList.add(...classes.filter(Boolean));
  for (const [key, value] of Object.entries(attributes)) {
    if (key.startsWith("on")) element[key] = value;
    else if (value === true) element.setAttribute(key, "");
    else if (value !== false && value != null) element.setAttribute(key, value);
  }
  element.append(...present(children));
  return element;
}

// Changes only the nodes that differ, so that scroll position, selection and focus stay.
export function patch(parent, wanted) {
  const keyOf = (node) => node.dataset?.key ?? node.nodeName;
  const old = Map.groupBy(parent.childNodes, keyOf);
  const kept = present([...wanted]).map((next) => update(old.get(keyOf(next))?.shift(), next));
  for (const rest of [...old.values()].flat()) rest.remove();
  kept.forEach((node, at) => {
    if (parent.childNodes[at] !== node) parent.insertBefore(node, parent.childNodes[at] ?? null);
  });
}

function update(now, next) {
  if (!now) return next;
  if (now.nodeType === Node.TEXT_NODE) {
    if (now.data !== next.data) now.data = next.data;
    return now;
  }
  // What the user has typed stays, unless the address now says something else.
  const isSetAnew = now.getAttribute("value") !== next.getAttribute("value") && now !== document.activeElement;
  const { value } = next;
  for (const { name } of [...now.attributes]) if (!next.hasAttribute(name)) now.removeAttribute(name);
  for (const { name, value } of next.attributes) if (now.getAttribute(name) !== value) now.setAttribute(name, value);
  for (const name of EVENTS) now[name] = next[name];
  patch(now, next.childNodes);
  if (now.matches("select") || (isSetAnew && now.matches("input"))) now.value = value;
  if (now.matches("[type=checkbox]")) now.checked = next.checked;
  return now;
}

// Draws the page again with what it has, or asks for its data first.
export const redraw = () => dispatchEvent(new Event("redraw"));
export const refresh = () => dispatchEvent(new Event("refresh"));

// Shows a short message for some seconds.
export const tell = (detail) => dispatchEvent(new CustomEvent("tell", { detail }));
