// Turns numbers, times and other people's text into what a page shows.

const plain = new Intl.NumberFormat("en");
export const count = (number) => (number == null ? "–" : plain.format(number));
export const some = (number, one, many = `${one}s`) => `${count(number)} ${number === 1 ? one : many}`;
export const milliseconds = (number) => (number == null ? "–" : `${count(number)} ms`);

// A sample counts the records of ten seconds.
export const rate = (sample) => (sample == null ? "–" : `${count(sample < 100 ? sample / 10 : Math.round(sample / 10))}/s`);

export function bytes(number) {
  if (number == null) return "–";
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  let at = 0;
  while (number >= 1024 && at < units.length - 1) { number /= 1024; at += 1; }
  return `${at ? number.toFixed(1) : number} ${units[at]}`;
}

// Local time: with milliseconds if it is today, else with the date.
export function moment(ms) {
  const time = new Date(ms);
  if (ms < 0 || Number.isNaN(time.valueOf())) return "no time";
  if (time.toDateString() !== new Date().toDateString()) return time.toLocaleString("sv");
  return `${time.toLocaleTimeString("sv")}.${String(time.getMilliseconds()).padStart(3, "0")}`;
}

export function age(seconds) {
  if (seconds == null) return "–";
  if (seconds < 60) return `${Math.round(seconds)} s`;
  if (seconds < 3600) return `${Math.round(seconds / 60)} min`;
  if (seconds < 172800) return `${Math.round(seconds / 3600)} h`;
  return `${Math.round(seconds / 86400)} days`;
}

// Shows invisible characters, and those that change the direction of text, by their code.
export function visible(text) {
  return text.replace(/[\u0000-\u0008\u000b-\u001f\u007f-\u009f\u061c\u200b-\u200f\u2028-\u202e\u2060-\u2069\ufeff\p{Surrogate}]/gu,
    (odd) => `\\u${odd.codePointAt(0).toString(16).padStart(4, "0")}`);
}

// One word of a shell command. Anybody can name a group, and its name must not run when pasted.
export const word = (text) => (/^\w[\w.-]*$/.test(text) ? text : `'${visible(text).replaceAll("'", "'\\''")}'`);

// Indents JSON without parsing it into numbers, which would lose digits of large ones.
export function indented(json) {
  try { JSON.parse(json); } catch { return json; }
  if (!/^\s*[[{]/.test(json)) return json;
  let out = "", depth = 0, isText = false;
  for (let at = 0; at < json.length; at += 1) {
    const letter = json[at];
    if (isText) {
      out += letter;
      if (letter === "\\") out += json[++at]; else if (letter === '"') isText = false;
    } else if (letter === '"') { isText = true; out += letter; }
    else if ("[{".includes(letter)) {
      const rest = /^\s*[\]}]/.exec(json.slice(at + 1, at + 50));
      if (rest) { out += letter + rest[0].trim(); at += rest[0].length; } else { depth += 1; out += `${letter}\n${"  ".repeat(Math.min(depth, 40))}`; }
    } else if ("]}".includes(letter)) { depth -= 1; out += `\n${"  ".repeat(Math.min(depth, 40))}${letter}`; }
    else if (letter === ",") out += `,\n${"  ".repeat(Math.min(depth, 40))}`;
    else if (letter === ":") out += ": ";
    else if (!/\s/.test(letter)) out += letter;
  }
  return out;
}
