// The screen Files: each file with the online members that hold its chunks.
import { h, isolated } from "./draw.js";
import { observerSwitch } from "./lab.js";
import { brief, count, size } from "./text.js";
import { names, reason, screenHead, suggestion } from "./view.js";

/** The pause between two searches for the holders, each of which asks the owners of every file. */
const HOLDERS_MS = 3000;

const WARNINGS = [
  { class: "is-down", words: "no complete copy online" },
  { class: "is-suspect", words: "a single copy online" },
];

const link = (name) => h("a", { href: `#/member/${encodeURIComponent(name)}` }, name);

/** The heading and the line below it. */
function summary(page, files, offline = []) {
  const away = offline.length ? `Offline, perhaps with further files and copies: ${names(offline)}.` : "";
  if (!files.length) return ["No files yet.", `${suggestion(page, "file put PATH")} ${away}`];
  const all = `${count(files.length, "file")}, ${size(files.reduce((sum, file) => sum + file.bytes, 0))}.`;
  for (const [copies, { words }] of WARNINGS.entries()) {
    const few = files.filter((file) => file.copies === copies);
    if (!few.length) continue;
    const subject = few.length > 1 ? `${count(few.length, "file")} have` : `${brief(few[0].name)} has`;
    return [`${subject} ${words}.`, `${all} ${away}`];
  }
  return [all, away || "A file has as many copies as its rarest chunk."];
}

function row({ name, hash, bytes, by, copies, held_by = [], held_offline_by = [], only_here }, isConcurrent) {
  const holders = [...held_by.map(link), ...held_offline_by.map((holder) => [link(holder), " (off)"])];
  return h(
    "tr",
    { key: `${name} ${hash} ${by}` },
    h("th", { scope: "row" }, isolated(name), isConcurrent && h("span.aside", "in conflict")),
    h("td.size", size(bytes)),
    h("td", h("span", { class: WARNINGS[copies]?.class ?? "" }, copies == null ? "…" : `${copies} ${copies === 1 ? "copy" : "copies"}`)),
    h("td.holders", holders.map((holder, n) => [n > 0 && ", ", holder]), only_here && h("span.aside", "only here")),
    h("td.muted", "by ", link(by)),
  );
}

function table(files) {
  const differs = ({ name, hash }, n) => files[n - 1]?.name === name && files[n - 1].hash !== hash;
  const conflicts = new Set(files.filter(differs).map(({ name }) => name));
  return h(
    "table.listing.files",
    h("thead", h("tr", ["File", "Size", "Online", "Holders", "Put"].map((title) => h("th", { scope: "col" }, title)))),
    h("tbody", files.map((file) => row(file, conflicts.has(file.name)))),
  );
}

/** The files of the overlay. Their names don't wait for the search for their holders. */
export const files = {
  reads: () => ({ files: "/v1/files" }),
  poll(page) {
    // A count asks the members for each chunk, so large files are counted less often.
    const gibibytes = (page.reply("holders")?.files ?? []).reduce((sum, file) => sum + file.bytes, 0) / 2 ** 30;
    if (Date.now() - (page.replies.holders?.at ?? 0) > HOLDERS_MS * Math.max(1, gibibytes)) page.call("holders", "/v1/files?copies");
  },
  draw(page) {
    const reply = page.replies.files?.reply;
    if (!reply) return null;
    const tools = page.reply("lab") && h("div.row.tools", observerSwitch(page));
    if (reply.kind) return [screenHead(page, "The files are not known.", reason(page, reply)), tools];
    const counted = ({ hash, copies, held_by, held_offline_by, only_here }) => [hash, { copies, held_by, held_offline_by, only_here }];
    const found = new Map(page.reply("holders")?.files.map(counted));
    const all = reply.files.map((file) => ({ ...file, ...found.get(file.hash) }));
    return [screenHead(page, ...summary(page, all, reply.offline)), tools, all.length > 0 && table(all)];
  },
};
