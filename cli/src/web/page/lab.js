// The screen Lab: buttons that break and heal what the strip shows. They follow what a process does, while the strip
// shows what the observer believes of it.
import { h, head } from "./draw.js";
import { lists, reads } from "./overview.js";
import { strip } from "./strip.js";
import { opening, overview } from "./view.js";

/** The polling interval for the processes. They change by the page's buttons, or by a signal from a terminal. */
const LAB_MS = 3000;

const button = (page, words, path, { body, disabled } = {}) =>
  h("button", { disabled, onclick: () => page.act(path, body) }, words);

function actions(page, { name, runs, paused }) {
  const pause = paused ? "Resume" : "Pause";
  const kill = runs ? "Kill" : "Start";
  return [
    button(page, "Write", `write/${name}`, { disabled: !runs || paused }),
    button(page, pause, `${pause.toLowerCase()}/${name}`, { disabled: !runs }),
    button(page, kill, `${kill.toLowerCase()}/${name}`),
  ];
}

/** The buttons for all members, and the choice of the observer. */
function tools(page, { members, cut, seen_by }) {
  const names = members.map((member) => member.name);
  const half = names.slice(Math.ceil(names.length / 2));
  const side = cut.length ? cut : half;
  const canWrite = members.filter((member) => member.runs && !member.paused).map((member) => member.name);
  const writers = [canWrite.find((name) => !side.includes(name)), canWrite.find((name) => side.includes(name))].filter(
    Boolean,
  );
  const shown = page.observer ?? seen_by;
  const observer = (name) =>
    h("button", { "aria-pressed": String(name === shown), onclick: () => page.observe(name) }, name);
  return h(
    "div.row.tools",
    cut.length
      ? button(page, "Heal the cut", "heal")
      : button(page, "Cut in half", "cut", { body: { side: half }, disabled: !half.length }),
    h("button", { onclick: () => writers.forEach((name) => page.act(`write/${name}`)) }, "Write on both sides"),
    h("span.spring", { role: "status" }, page.refusal),
    h("span.muted", { id: "observers" }, "As seen by"),
    h("span.choice", { role: "group", "aria-labelledby": "observers" }, names.map(observer)),
  );
}

export const lab = {
  hasPast: true,
  reads(page) {
    const { writes, ...others } = reads(page);
    const isDue = !page.reply("lab") || Date.now() - page.replies.lab.at > LAB_MS;
    return { ...others, ...(isDue ? { lab: "/lab" } : writes && { writes }) };
  },
  draw(page) {
    const [seen, reply] = [overview(page), page.reply("lab")];
    if (!reply) {
      const hint = "Type `chinwag lab 5 --web`, and open the address that it prints.";
      return seen && head("This page shows no lab.", hint);
    }
    const processes = new Map(reply.members.map((member) => [member.name, member]));
    const buttons = ({ name }) => processes.has(name) && actions(page, processes.get(name));
    if (!seen) {
      // The observer has not answered yet. Perhaps it is paused, and a button resumes it.
      const row = (member) => h("li", h("span.what", member.name), h("span.do", buttons(member)));
      return [opening(page), tools(page, reply), h("ul.list", reply.members.map(row))];
    }
    const hint = reply.cut.length
      ? "Write on both sides, then heal the cut."
      : seen.agreed && "Break something, and watch it heal.";
    return [
      head(seen.heading, [seen.line, page.asOf == null && hint].filter(Boolean).join(" ")),
      tools(page, reply),
      strip(page, seen.members, seen.heading, buttons),
      lists(page, seen.members),
    ];
  },
};
