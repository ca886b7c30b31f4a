// Numbers, durations and times as text. The words of states are in history.js, the sentences in summary.js.

/** `beta`, `beta and alpha`, `beta, alpha and gamma`. */
export const list = (names) =>
  names.length < 2 ? names.join("") : `${names.slice(0, -1).join(", ")} and ${names.at(-1)}`;

/** `1,204`, also for a number that JSON has as text because it exceeds 64 bits. */
export const thousands = (n) => String(n).replace(/\B(?=(\d{3})+$)/g, ",");

/** `1 key`, `14 keys`. */
export const count = (n, noun) => `${thousands(n)} ${noun}${n === 1 ? "" : "s"}`;

/** `< 1 ms`, `210 ms`, `2.9 s`, `41 s`, `4 min 12 s`, `3 h 5 min`. */
export function duration(ms) {
  const s = Math.round(ms / 1000);
  const two = (big, unit, small, rest) => (small ? `${big} ${unit} ${small} ${rest}` : `${big} ${unit}`);
  if (ms < 1) return "< 1 ms";
  if (ms < 999.5) return `${Math.round(ms)} ms`;
  if (ms < 9950) return `${(ms / 1000).toFixed(1)} s`;
  if (s < 60) return `${s} s`;
  if (s < 3600) return two(Math.floor(s / 60), "min", s % 60, "s");
  if (s < 86400) return two(Math.floor(s / 3600), "h", Math.floor((s % 3600) / 60), "min");
  return two(Math.floor(s / 86400), "d", Math.floor((s % 86400) / 3600), "h");
}

/** `7 B`, `1.4 MiB`. */
export function size(bytes) {
  const power = Math.min(4, Math.floor(Math.log2(bytes || 1) / 10));
  return power ? `${(bytes / 1024 ** power).toFixed(1)} ${"KMGT"[power - 1]}iB` : `${bytes} B`;
}

// To make a formatter takes longer than to draw a row, so there is one of each kind.
const formatter = (options) => new Intl.DateTimeFormat("en-GB", options);
const SECONDS = formatter({ timeStyle: "medium" });
const MINUTES = formatter({ timeStyle: "short" });
const DAYS = formatter({ dateStyle: "medium", timeStyle: "medium" });
const DATES = formatter({ dateStyle: "medium" });
const GRAPHEMES = new Intl.Segmenter();

/** A Unix time in the browser's zone: `02:44:11`. */
export const clock = (ms) => SECONDS.format(ms);

/** Like `clock`, without seconds. */
export const minute = (ms) => MINUTES.format(ms);

/** Like `clock`, with the date. */
export const day = (ms) => DAYS.format(ms);

/** A Unix time in a format without a date, after the date unless that is today. */
export function dated(ms, format = clock) {
  const date = DATES.format(ms);
  return date === DATES.format(Date.now()) ? format(ms) : `${date}, ${format(ms)}`;
}

/** A Unix time as the daemon's log prints it: `2026-12-18 02:44:11 UTC`. */
export const utc = (ms) => `${new Date(ms).toISOString().slice(0, 19).replace("T", " ")} UTC`;

/** Truncates a text for a heading or a title, between two characters as a reader sees them. */
export const brief = (text, max = 60) =>
  text.length > max ? `${text.slice(0, GRAPHEMES.segment(text).containing(max).index)}…` : text;

/** A value or an element: text, or how many bytes it has. */
export function value(item) {
  if (typeof item === "string") return item;
  const base64 = item.value_base64 ?? item.base64;
  if (base64 == null) return String(item.value ?? "");
  return count((base64.length / 4) * 3 - (base64.match(/=*$/)?.[0].length ?? 0), "byte");
}

/** `, says pi`, after a fact that the daemon has from another member. */
export const says = (witness) => (witness ? `, says ${witness}` : "");
