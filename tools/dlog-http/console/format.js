// Turns numbers, times and other people's text into what a page shows.

const plain = new Intl.NumberFormat("en");
export const count = (number) => (number == null ? "–" : plain.format(number));
// An offset has no commas, so that it can be copied into a command.
export const offsetText = (number) => String(number ?? "–");
export const some = (number, one, many = `${one}s`) => `${count(number)} ${number === 1 ? one : many}`;
export const milliseconds = (number) => (number == null ? "–" : `${count(Number(number.toPrecision(3)))} ms`);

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

// Local time to the second, with the date.
export const second = (ms) => new Date(ms).toLocaleString("sv");

// The zone of local times, such as "UTC+1".
export function zone() {
  const parts = new Intl.DateTimeFormat("en", { timeZoneName: "shortOffset" }).formatToParts();
  return parts.at(-1).value.replace(/^GMT(\+0$)?/, "UTC");
}

// Local time to the minute, with the date unless it is today.
export function minute(ms) {
  const [day, time] = new Date(ms).toLocaleString("sv").split(" ");
  return `${day === new Date().toLocaleDateString("sv") ? "" : `${day} `}${time.slice(0, 5)}`;
}

export function age(seconds) {
  if (seconds == null) return "–";
  if (seconds < 60) return `${Math.round(seconds)} s`;
  if (seconds < 3600) return `${Math.round(seconds / 60)} min`;
  if (seconds < 172800) return `${Math.round(seconds / 3600)} h`;
  return `${Math.round(seconds / 86400)} days`;
}

// A setting's length of time, in the largest unit that keeps it exact.
export function duration(ms) {
  if (ms > 0 && ms % 86400000 === 0) return some(ms / 86400000, "day");
  const [unit, length] = Object.entries({ h: 3600000, min: 60000, s: 1000, ms: 1 }).find(([, each]) => ms % each === 0);
  return `${count(ms / length)} ${unit}`;
}

// Shows invisible characters, and those that change the direction of text, by their code.
export function visible(text) {
  return text.replace(/[\u0000-\u0008\u000b-\u001f\u007f-\u009f\u061c\u200b-\u200f\u2028-\u202e\u2060-\u2069\ufeff\p{Surrogate}]/gu,
    (odd) => `\\u${odd.codePointAt(0).toString(16).padStart(4, "0")}`);
}

// One word of a shell command. Anybody can name a group, and its name must not run when pasted.
export const word = (text) => (/^\w[\w.-]*$/.test(text) ? text : `'${visible(text).replaceAll("'", "'\\''")}'`);

// Bytes as pairs of hexadecimal digits, sixteen to a line.
export function hex(base64) {
  const pairs = Array.from(atob(base64), (byte) => byte.charCodeAt(0).toString(16).padStart(2, "0"));
  return pairs.map((pair, at) => pair + (at % 16 === 15 ? "\n" : " ")).join("").trimEnd();
}
