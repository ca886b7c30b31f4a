// The screen Keys: what each key holds, concurrent values side by side, and how the last write travelled.
import { h, isolated, time } from "./draw.js";
import { observerSwitch } from "./lab.js";
import { literal } from "./server.js";
import { brief, clock, count, day, duration, thousands, value } from "./text.js";
import { command, screenHead } from "./view.js";

/** Without a change the keys are read this often, because leases expire. */
const READ_MS = 10_000;
/** A member may still receive the write, or answer again, after this time. */
const TRACE_MS = 5_000;
/** Elements, or fields, that are drawn. */
const PARTS_MAX = 200;
/** A value of more characters does not fit in the heading. */
const SHORT = 40;

const hasSiblings = (cell) => cell.siblings?.length > 1;

/** A cell's content in a few words. */
const SUMMARY = {
  register: (cell) =>
    hasSiblings(cell) ? `${cell.siblings.length === 2 ? "two" : cell.siblings.length} values` : brief(value(cell), 200),
  counter: (cell) => thousands(cell.count),
  set: (cell) => count(cell.elements.length, "element"),
  flag: () => "on",
  map: (cell) => count(Object.keys(cell.fields).length, "field"),
  conflict: (cell) => `${cell.contents.length} types`,
};
const summary = (cell) => SUMMARY[cell.kind]?.(cell) ?? cell.kind;

const MERGE = {
  counter: "A counter: concurrent increments all count.",
  set: "A set: a removal takes away only the additions that it has seen.",
  flag: "A flag: if it is switched on and off, and neither write saw the other, it stays on.",
  map: "A map: each field merges by itself.",
  conflict: "It was written with several types, and none of the writes saw the others. `chinwag del --kind` deletes one of them.",
};

/** A key as an argument of a shell, or null if a terminal could misread it. */
function shell(key) {
  if (/^[\w@%+=:,./][\w@%+=:,./-]*$/.test(key)) return key;
  return /[\p{C}\p{Zl}\p{Zp}]/u.test(key) || key.startsWith("-") ? null : `'${key.replaceAll("'", "'\\''")}'`;
}

function cellsPath(page) {
  // A part of a key is searched for in the page, as far as it has all keys; the daemon searches for the beginning.
  const prefix = page.isPartial ? page.filter : "";
  return `/v1/keys?values&siblings&pattern=${literal(prefix)}*`;
}
const cellPath = (key) => `/v1/keys?values&siblings&limit=1&pattern=${literal(key)}`;

/** The chosen key, or the one that needs attention, or the first. On a small screen the list has the page to itself. */
function choose(page, cells) {
  if (page.argument == null) return innerWidth <= 900 ? null : (cells.find(hasSiblings) ?? cells[0] ?? null);
  const alone = page.reply("cell", cellPath(page.argument))?.cells ?? [];
  return [...cells, ...alone].find((cell) => cell.key === page.argument) ?? null;
}

function heading(page, cell, cells, total) {
  const key = (name) => isolated(brief(name));
  if (page.argument != null) {
    if (!cell) return [key(page.argument), " holds nothing."];
    if (cell.kind === "register" && !hasSiblings(cell)) {
      const text = value(cell);
      if (text.length > SHORT) return [key(cell.key), ` holds ${count(text.length, "character")}.`];
      return [key(cell.key), " is ", text === "" ? "empty." : isolated(text)];
    }
    const verb = ["counter", "flag"].includes(cell.kind) ? "is" : "has";
    return [key(cell.key), ` ${verb} ${summary(cell)}.`];
  }
  const split = cells.filter(hasSiblings);
  if (split.length === 1) return [key(split[0].key), " is in conflict."];
  if (split.length) return `${split.length} keys are in conflict.`;
  return total ? `${count(total, "key")}.` : "No keys yet.";
}

function line(page, cell, cells, total) {
  if (cell ? hasSiblings(cell) : page.argument == null && cells.some(hasSiblings))
    return "The writes were concurrent: neither saw the other. The next write replaces them all.";
  if (page.argument == null)
    return total ? `As ${page.reply("status").name} has them.` : `Type \`${command(page, "set greeting hello")}\`.`;
  if (!cell) return "It was deleted, or has expired.";
  const parts = [];
  const [only] = cell.siblings ?? [];
  if (only) parts.push(`Written by ${only.origin} at ${clock(only.at_unix_ms)}.`);
  else parts.push(MERGE[cell.kind]);
  if (cell.expires_unix_ms) parts.push(`It expires at ${clock(cell.expires_unix_ms)}.`);
  if (cell.ephemeral) parts.push("It expires with the daemon that wrote it.");
  return parts.join(" ");
}

/** The fields of a map and of the maps in it, each with the names that lead to it. */
const leaves = (fields, above = "") =>
  Object.entries(fields).flatMap(([name, inside]) =>
    inside.kind === "map" ? leaves(inside.fields, `${above}${name}/`) : [[above + name, inside]],
  );

/** The content of a cell that does not fit in the heading. */
function content(cell) {
  const box = (...inside) => h("div.value", inside);
  switch (cell.kind) {
    case "register": {
      const all = cell.siblings ?? [];
      if (!hasSiblings(cell) && value(cell).length <= SHORT) return null;
      const shown = (n) => (all.length > 1 && n === 0 ? " · shown to readers" : "");
      const card = (sibling, n) =>
        h(
          "div",
          h("p.big", isolated(value(sibling))),
          h("p.by", `${sibling.origin}, `, time(sibling.at_unix_ms), shown(n)),
        );
      return box(all.map(card));
    }
    case "set": {
      const more = cell.elements.length - PARTS_MAX;
      const chips = cell.elements.slice(0, PARTS_MAX).map((element) => h("li", isolated(value(element))));
      return box(h("div", h("ul.chips", chips), more > 0 && h("p.by", `and ${count(more, "more element")}`)));
    }
    case "map": {
      const fields = leaves(cell.fields);
      const more = fields.length - PARTS_MAX;
      const field = ([name, inside]) => [h("dt", h("code", isolated(name))), h("dd", isolated(summary(inside)))];
      return [
        h("dl", fields.slice(0, PARTS_MAX).map(field)),
        more > 0 && h("p.note.muted", `and ${count(more, "more field")}`),
      ];
    }
    case "conflict":
      return box(cell.contents.map((inside) => h("div", h("p.big", isolated(summary(inside))), h("p.by", inside.kind))));
    default:
      return null;
  }
}

const PATHS = {
  local: () => "written here",
  pushed: ({ from }) => `pushed by ${from}`,
  relayed: ({ from }) => `relayed by ${from}`,
  synced: ({ from }) => `fetched from ${from}`,
  transferred: ({ from }) => `by state transfer from ${from}`,
  forgotten: () => "has it",
  lacks: () => "does not have it",
  silent: () => "does not answer",
  unconnected: () => "not connected",
  offline: () => "offline, and has not confirmed it",
  offline_holds: () => "offline, but has it",
};

/** Asks again after a new write, and while a member has not confirmed the last one. */
function trace(page, cell) {
  const path = `/v1/trace/${encodeURIComponent(cell.key)}`;
  const known = page.replies.trace?.path === path ? page.replies.trace : null;
  const isOpen = known?.reply.members?.some((member) => ["lacks", "silent", "offline"].includes(member.path));
  const isDue = !known || page.traced !== cell.version || (isOpen && Date.now() - known.at > TRACE_MS);
  if (isDue && !page.failure && !page.isCalling("trace")) {
    page.traced = cell.version;
    page.call("trace", path);
  }
  return known;
}

/** A bar for each member: thin while the write travelled, thick until it was durable. */
function traceTable(known) {
  if (!known) return h("p.muted.list", "Asking all members…");
  const { reply } = known;
  if (reply.kind)
    return h("p.muted.list", "The daemon traces the latest 4,096 writes since its start. This one is older.");
  const since = (ms) => (ms == null ? null : Math.max(0, ms - reply.written_unix_ms));
  const members = reply.members.map((member) => ({
    ...member,
    came: since(member.arrived_unix_ms),
    done: since(member.durable_unix_ms),
  }));
  members.sort((a, b) => (a.done ?? Infinity) - (b.done ?? Infinity) || 0);
  const longest = Math.max(1, ...members.map((member) => member.done ?? 0));
  const part = (ms) => `${(ms / longest) * 100}%`;
  const row = ({ name, from, path, came, done }) =>
    h(
      "tr",
      h("th", { scope: "row" }, name),
      h(
        "td",
        done != null &&
          h(
            "svg",
            { height: 10, "aria-hidden": "true" },
            h("rect.travel", { y: 4, width: part(came), height: 2 }),
            h("rect", {
              class: "s-edge",
              x: part(came),
              width: part(Math.max(longest / 100, done - came)),
              height: 10,
            }),
          ),
      ),
      h("td.num", done == null ? "" : duration(done)),
      h("td.path", PATHS[path]?.({ from: from ?? "another member" }) ?? path),
    );
  return [
    h("table.way", h("tbody", members.map(row))),
    h("p.muted.note", "Thin: on its way. Thick: until it was durable. By each member's own clock."),
  ];
}

/** The values that the key had before, which are read again after each change. */
function earlier(page, key, version) {
  const path = `/v1/past/${encodeURIComponent(key)}`;
  const isDue = page.replies.past?.path !== path || page.pastVersion !== version;
  if (isDue && !page.failure && !page.isCalling("past")) {
    page.pastVersion = version;
    page.call("past", path);
  }
  const writes = page.reply("past", path)?.writes.filter((write) => !write.current) ?? [];
  if (!writes.length) return null;
  const row = (write) =>
    h(
      "tr",
      h("td.num", write.back ?? ""),
      h("td.by", `${write.origin ?? "another member"}, ${day(write.at_unix_ms)}`),
      h(
        "td",
        write.back == null ? h("span.muted", "deleted") : h("code", isolated(brief(value(write), 200) || '""')),
        write.concurrent && h("span.muted", " · was in conflict"),
        write.transferred &&
          h("span.muted", write.back == null ? " · found by a state transfer" : " · until a state transfer"),
      ),
    );
  const argument = shell(key);
  return h(
    "section.block",
    h("h2", "Earlier values"),
    h("table.past", h("tbody", writes.map(row))),
    writes.some((write) => write.transferred) &&
      h("p.muted.note", "A state transfer skips the writes that this member has missed, so they aren't listed."),
    argument && h("p.muted.note", "To print one: ", h("code", isolated(command(page, `get ${argument} --back 1`)))),
  );
}

function picker(page, cells, cell, isPartial) {
  const item = (each) =>
    h(
      "li",
      { key: each.key },
      h(
        "a",
        { href: `#/keys/${encodeURIComponent(each.key)}`, "aria-current": each === cell && "true" },
        h("code", isolated(each.key)),
        h("span", { class: `v ${hasSiblings(each) ? "is-suspect" : ""}` }, isolated(summary(each))),
      ),
    );
  return h(
    "nav",
    { "aria-label": "Keys" },
    h("input", {
      type: "search",
      placeholder: page.isPartial ? "Begins with" : "Filter",
      "aria-label": "Filter keys",
      value: page.filter,
      oninput: (event) => page.set({ filter: event.target.value }),
    }),
    h("ul.pick", cells.map(item)),
    !cells.length && page.filter && h("p.muted.note", "No key matches."),
    isPartial && h("p.muted.note", `The first ${cells.length} keys. Type how a key begins to see others.`),
  );
}

export const keys = {
  reads(page) {
    const { cells } = page.replies;
    const path = cellsPath(page);
    const isFresh = cells?.path === path && cells.at > page.changed && Date.now() - cells.at < READ_MS;
    const reads = isFresh ? {} : { cells: path };
    const isListed = cells?.reply.cells?.some((cell) => cell.key === page.argument);
    if (page.argument != null && !isListed) reads.cell = cellPath(page.argument);
    return reads;
  },
  draw(page) {
    const reply = page.replies.cells?.reply;
    if (!reply) return null;
    const tools = page.reply("lab") && h("div.row.tools", observerSwitch(page));
    if (reply.kind) return [screenHead(page, "The keys are not known.", reply.message), tools];
    if (!page.filter) page.isPartial = reply.next != null;
    const cells = reply.cells.filter(({ key }) =>
      page.isPartial ? key.startsWith(page.filter) : key.includes(page.filter),
    );
    const cell = choose(page, reply.cells);
    const total = page.reply("status").keys;
    const isChosen = page.argument != null;
    const argument = cell && hasSiblings(cell) && shell(cell.key);
    const known = cell && trace(page, cell);
    return [
      isChosen && h("a.back.narrow", { href: "#/keys" }, "← Keys"),
      screenHead(page, heading(page, cell, reply.cells, total), line(page, cell, reply.cells, total)),
      tools,
      h(
        "div",
        { class: `keys ${isChosen ? "one" : ""}` },
        picker(page, cells, cell, reply.next != null),
        cell &&
          h(
            "article",
            h("h2.name", h("code", isolated(cell.key))),
            content(cell) ?? (!isChosen && h("div.value", h("div", h("p.big", isolated(summary(cell)))))),
            argument &&
              h("p.muted.note", "To settle it: ", h("code", isolated(command(page, `set ${argument} VALUE`)))),
            h(
              "section.block",
              h("h2", "How the last write travelled", known && h("span.aside", `asked at ${clock(known.at)}`)),
              traceTable(known),
            ),
            earlier(page, cell.key, cell.version),
          ),
        !cell && isChosen && h("article", earlier(page, page.argument, null)),
      ),
    ];
  },
};
