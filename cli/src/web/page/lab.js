// The screen Lab: buttons that break and heal what the strip shows. They follow what a process does, while the strip
// shows what the observer believes of it. Each row also has the values that its member holds, asked from that member.
import { h, head, isolated, rich } from "./draw.js";
import { lists, reads } from "./overview.js";
import { strip } from "./strip.js";
import { brief, thousands, value } from "./text.js";
import { opening, overview } from "./view.js";

/** The polling interval for the processes. They change by the page's buttons, or by a signal from a terminal. */
const LAB_MS = 3000;
const VALUES_NOTE = "Each member is asked for its own `greeting` and `visits`, also across a cut.";
const PAST_NOTE = "The lab keeps no earlier values of `greeting` and `visits`. The buttons act on the present.";

/** Most buttons turn into their opposite, so they ignore the second click of a double click. */
const button = (page, words, path, { body, disabled, repeats } = {}) =>
  h("button", { disabled, onclick: ({ detail }) => (repeats || detail < 2) && page.act(path, body) }, words);

function actions(page, { name, runs, paused }) {
  const pause = paused ? "Resume" : "Pause";
  const kill = runs ? "Kill" : "Start";
  return [
    button(page, "Write", `write/${name}`, { disabled: !runs || paused, repeats: true }),
    button(page, pause, `${pause.toLowerCase()}/${name}`, { disabled: !runs }),
    button(page, kill, `${kill.toLowerCase()}/${name}`),
  ];
}

/** The switch that chooses the member whose view the page shows. */
export function observerSwitch(page) {
  const { members, seen_by } = page.reply("lab");
  const shown = page.observer ?? seen_by;
  const choice = ({ name }) =>
    h("button", { "aria-pressed": String(name === shown), onclick: () => page.observe(name) }, name);
  return h(
    "span.row",
    h("span.muted", { id: "observers" }, "As seen by"),
    h("span.choice", { role: "group", "aria-labelledby": "observers" }, members.map(choice)),
  );
}

/** The buttons for all members, and the choice of the observer. */
function tools(page, { members, cut }) {
  const names = members.map((member) => member.name);
  const half = names.slice(Math.ceil(names.length / 2));
  const side = cut.length ? cut : half;
  const canWrite = members.filter((member) => member.runs && !member.paused).map((member) => member.name);
  const writers = [canWrite.find((name) => !side.includes(name)), canWrite.find((name) => side.includes(name))].filter(
    Boolean,
  );
  return h(
    "div.row.tools",
    cut.length
      ? button(page, "Heal the cut", "heal")
      : button(page, "Cut in half", "cut", { body: { side: half }, disabled: !half.length }),
    h("button", { onclick: () => writers.forEach((name) => page.act(`write/${name}`)) }, "Write on both sides"),
    h("span.spring", { role: "status" }, page.refusal),
    observerSwitch(page),
  );
}

/** The texts of a key that *Write* changes: one, or one for each concurrent value. */
function texts(content) {
  if (content?.kind === "counter") return [thousands(content.count)];
  if (content?.kind !== "register") return [content ? `a ${content.kind}` : "–"];
  return (content.siblings?.length > 1 ? content.siblings : [content]).map((each) => brief(value(each)));
}

/** The cell for one key of a member. A changed value gets a new node, which lights up for a moment. */
function heldCell(page, name, key) {
  // The lab has no history of values.
  const held = page.at == null && page.held.get(name);
  if (!held) return h(`td.${key}`);
  const all = texts(held[key]);
  const title = held.isStale ? `${name} does not answer. This is its last known value.` : all.join("\n");
  const style = held.isStale || !held[key] ? "muted" : all.length > 1 ? "is-suspect" : "";
  const shown = all.length > 2 ? [all[0], `and ${all.length - 1} more`] : all;
  return h(
    `td.${key}`,
    { title },
    h("div", { key: JSON.stringify(all), class: `held ${style}` }, shown.map((text) => isolated(text))),
  );
}

/** The members in the lab's order, which is the same for every observer: one group, or the two sides of the cut. */
function sides({ members: processes, cut: present, cuts }, members, at) {
  const cut = at == null ? present : (cuts.findLast(({ at_unix_ms }) => at_unix_ms < (at + 1) * 1000)?.side ?? []);
  const place = ({ name }) => processes.findIndex((process) => process.name === name) >>> 0;
  const sorted = members.toSorted((a, b) => place(a) - place(b));
  const side = (isInside) => sorted.filter(({ name }) => cut.includes(name) === isInside);
  return cut.length ? [side(false), side(true)] : [sorted];
}

export const lab = {
  hasPast: true,
  reads(page) {
    const { writes, ...others } = reads(page);
    const isDue = !page.reply("lab") || Date.now() - page.replies.lab.at > LAB_MS;
    return { ...others, ...(isDue ? { lab: "/lab" } : writes && { writes }) };
  },
  async poll(page) {
    if (!page.reply("lab") || page.isCalling("values")) return;
    await page.call("values", "/lab/values");
    const answered = page.reply("values")?.members;
    if (!answered) return;
    for (const held of page.held.values()) held.isStale = true;
    for (const held of answered) page.held.set(held.name, { ...held });
    page.set({});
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
      strip(page, seen.members, seen.heading, {
        sides: sides(reply, seen.members, page.at),
        headings: [["th.greeting", h("code", "greeting")], ["th.visits", h("code", "visits")], ["th.do", "Try"]],
        cells: (member) => [
          heldCell(page, member.name, "greeting"),
          heldCell(page, member.name, "visits"),
          h("td.do", buttons(member)),
        ],
      }),
      h("p.note.muted", rich(page.at == null ? VALUES_NOTE : PAST_NOTE)),
      lists(page, seen.members),
    ];
  },
};
