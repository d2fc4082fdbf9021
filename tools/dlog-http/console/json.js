// Shows JSON indented, in colours, and with objects and lists that fold. It only splits the text:
// parsing it would lose digits of large numbers, repeated keys, and the order of keys.

import { h, redraw } from "./dom.js";
import { some, visible } from "./format.js";

const TOKEN = /"(?:[^"\\]|\\.)*"|[[{]\s*[\]}]|[[\]{},:]|[^\s[\]{},:]+/g;
const INDENT_MAX = 40;
// Later lines are plain text, since each colour costs an element.
const COLOURED_LINES = 2000;

// The lines of a JSON object or list; null for any other text. A line that opens one has the number
// of its `parts`, and the index of the line at its `end`.
export function linesOf(text) {
  try { JSON.parse(text); } catch { return null; }
  if (!/^\s*[[{]/.test(text)) return null;
  const [lines, open] = [[], []];
  const begin = () => lines.push({ depth: open.length, tokens: [] });
  begin();
  for (const token of text.match(TOKEN)) {
    if (token === "}" || token === "]") {
      open.pop().end = lines.length;
      begin();
    }
    const line = lines.at(-1);
    line.tokens.push(token === ":" ? ": " : token.replace(/^([[{])\s+/, "$1"));
    if (token === "{" || token === "[") open.push(Object.assign(line, { parts: 0 }));
    if (["{", "[", ","].includes(token)) {
      open.at(-1).parts += 1;
      begin();
    }
  }
  return lines;
}

const indent = (line) => "  ".repeat(Math.min(line.depth, INDENT_MAX));

function coloured(token, at, tokens) {
  if (token[0] === '"') return h(tokens[at + 1] === ": " ? "span.field" : "span.string", {}, visible(token));
  return /^[-\w]/.test(token) ? h("span.literal", {}, token) : token;
}

function drawLine(line, at, lines) {
  const fold = () => { line.isFolded = !line.isFolded; redraw(); };
  const closing = line.isFolded && lines[line.end].tokens.join("");
  return h("span.line", { "data-key": at },
    line.end && h("button.fold", { type: "button", "aria-label": `Contents of line ${at + 1}`, "aria-expanded": String(!closing), onclick: fold }),
    indent(line), line.tokens.map(coloured),
    closing && [h("span.quiet", { onclick: fold }, ` … ${some(line.parts, closing[0] === "}" ? "field" : "item")} `), closing]);
}

export function drawJson(lines) {
  const drawn = [];
  let at = 0;
  while (at < Math.min(lines.length, COLOURED_LINES)) {
    drawn.push(drawLine(lines[at], at, lines));
    at = (lines[at].isFolded ? lines[at].end : at) + 1;
  }
  return [drawn, visible(lines.slice(at).map((line) => indent(line) + line.tokens.join("")).join("\n"))];
}
