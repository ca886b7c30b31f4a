// The screen Keys: what each key holds, concurrent values side by side, and how the last write travelled.
import { h, isolated, time } from "./draw.js";
import { observerSwitch } from "./lab.js";
import { literal } from "./server.js";
import { brief, count, dated, day, duration, says, thousands, value } from "./text.js";
import { command, reason, screenHead, suggestion } from "./view.js";

/** Without a change the keys are read this often, because leases expire. */
const READ_MS = 10_000;
/** A member may still receive the write, or answer again, after this time. */
const TRACE_MS = 5_000;
/** Limits a query to the keys that are drawn. */
const PAGE = "&limit=256";
/** Elements, or fields, that are drawn. */
const PARTS_MAX = 200;
/** A value of more characters does not fit in the heading. */
const SHORT = 40;
const CONCURRENT = "The writes were concurrent: neither saw the other.";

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

/** A page of the keys that a query selects, or an error. Null until the daemon has answered this very query. */
function search(page, name, query) {
  const freshness = { version: page.reply("status").digest, maxAge_ms: READ_MS };
  return page.ask(name, `/v1/keys?values&siblings${query}`, freshness)?.reply ?? null;
}

/** The key of the address: its `cell`, or why there is none. Neither if it has no value. */
function lookUp(page, listed) {
  const isChosen = (cell) => cell.key === page.argument;
  const reply = search(page, "cell", `&limit=1&pattern=${literal(page.argument)}`);
  if (reply?.kind) return { failure: reply.message };
  const cell = (reply?.cells ?? listed).find(isChosen);
  return { cell, isLoading: !reply && !cell };
}

/** The heading and the line below it, for all keys. */
function summaryOfAll(page, conflicts) {
  const { name, keys: total, conflicts: counted } = page.reply("status");
  const { cells, next } = conflicts;
  if (!cells.length && !total) return ["No keys yet.", suggestion(page, "set greeting hello")];
  if (!cells.length) return [`${count(total, "key")}.`, `As ${name} has them.`];
  const line = cells.every((cell) => cell.kind === "register") ? `${CONCURRENT} The next write replaces them all.` : CONCURRENT;
  if (next != null) return [`At least ${count(Math.max(cells.length, counted), "key")} are in conflict.`, line];
  if (cells.length > 1) return [`${cells.length} keys are in conflict.`, line];
  return [[isolated(brief(cells[0].key)), " is in conflict."], line];
}

/** The heading and the line below it, for the key of the address. */
function summaryOfOne(page, { cell, failure, isLoading }) {
  const key = isolated(brief(page.argument));
  if (isLoading) return [["Loading ", key, "…"], ""];
  if (failure) return [[key, " is not known."], [isolated(failure)]];
  if (!cell) return [[key, " holds nothing."], "It was deleted, has expired, or was never written."];
  return [[key, predicate(cell)], line(cell)];
}

function predicate(cell) {
  if (cell.kind === "register" && !hasSiblings(cell)) {
    const text = value(cell);
    if (text.length > SHORT) return ` holds ${count([...text].length, "character")}.`;
    return [" is ", text === "" ? "empty." : isolated(text)];
  }
  const verb = ["counter", "flag"].includes(cell.kind) ? "is" : "has";
  return ` ${verb} ${summary(cell)}.`;
}

function line(cell) {
  if (cell.kind === "counter" && hasSiblings(cell)) return `${CONCURRENT} The next import replaces them all.`;
  if (hasSiblings(cell)) return `${CONCURRENT} The next write replaces them all.`;
  const parts = [];
  const [only] = cell.siblings ?? [];
  if (only) parts.push(`Written by ${only.origin} at ${dated(only.at_unix_ms)}.`);
  else parts.push(MERGE[cell.kind]);
  const subject = cell.expiries ? "A value in it" : "It";
  if (cell.expires_unix_ms) parts.push(`${subject} expires at ${dated(cell.expires_unix_ms)}.`);
  if (cell.ephemeral) parts.push(`${subject} expires with the daemon that wrote it.`);
  return parts.join(" ");
}

/** The fields of a map and of the maps in it, each with the names that lead to it. */
const leaves = (fields, above = "") =>
  Object.entries(fields).flatMap(([name, inside]) =>
    inside.kind === "map" ? leaves(inside.fields, `${above}${name}/`) : [[above + name, inside]],
  );

/** A field of a map in a few words, or each of its concurrent values. */
const fieldContent = (cell) => (hasSiblings(cell) || cell.kind === "conflict" ? content(cell) : isolated(summary(cell)));

/** The content of a cell that does not fit in the heading. */
function content(cell) {
  const box = (...inside) => h("div.value", inside);
  switch (cell.kind) {
    case "counter":
    case "register": {
      const all = cell.siblings ?? [];
      if (!hasSiblings(cell) && (cell.kind === "counter" || value(cell).length <= SHORT)) return null;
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
      const field = ([name, inside]) => [h("dt", h("code", isolated(name))), h("dd", fieldContent(inside))];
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
  mailed: ({ from }) => `by mail from ${from}`,
  forgotten: () => "has it",
  lacks: () => "does not have it",
  silent: () => "does not answer",
  unconnected: () => "not connected",
  offline: () => "offline, and has not confirmed it",
  left: () => "offline; a letter with it waits",
  offline_holds: ({ reported_by }) => `offline, but had it when last seen${says(reported_by)}`,
};

/** Asks again after a new write, and while a member has not confirmed the last one. */
function trace(page, cell) {
  const isOpen = page.replies.trace?.reply.members?.some((member) => ["lacks", "silent", "offline", "left"].includes(member.path));
  const freshness = { version: cell.version, maxAge_ms: isOpen ? TRACE_MS : Infinity };
  return page.ask("trace", `/v1/trace?key=${encodeURIComponent(cell.key)}`, freshness);
}

/** A bar for each member: thin while the write travelled, thick until it was durable. */
function traceTable(known) {
  if (!known) return h("p.muted.list", "Asking all members…");
  const { reply } = known;
  if (reply.kind === "no_such_key")
    return h("p.muted.list", "The daemon traces the latest 4,096 writes since its start. This one is older.");
  if (reply.kind) return h("p.muted.list", isolated(reply.message));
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

/** The words for the writes that don't just set a value. */
const EDITS = {
  del: () => "deleted",
  sadd: () => "added ",
  srem: () => "removed ",
  enable: () => "switched on",
  disable: () => "switched off",
  incr: ({ by, count: total }) => `${by < 0 ? "−" : "+"} ${thousands(String(by).replace("-", ""))} to ${thousands(total)}`,
};

/** The values that the key had before, which are read again after each change. */
function earlier(page, key, version) {
  const known = page.ask("past", `/v1/past?key=${encodeURIComponent(key)}`, { version });
  const writes = known?.reply.writes?.filter((write) => !write.current) ?? [];
  if (!writes.length) return null;
  const row = (write) =>
    h(
      "tr",
      h("td.num", write.back ?? ""),
      h("td.by", `${write.origin ?? "another member"}, ${day(write.at_unix_ms)}`),
      h(
        "td",
        EDITS[write.what] && h("span.muted", EDITS[write.what](write)),
        ["set", "sadd", "srem"].includes(write.what) && h("code", isolated(brief(value(write), 200) || '""')),
        write.concurrent && h("span.muted", " · was in conflict"),
        write.transferred &&
          h("span.muted", write.what === "set" ? " · until a state transfer" : " · found by a state transfer"),
      ),
    );
  const gap = () => h("tr", h("td.num"), h("td.by", "gap"), h("td", h("span.muted", "values may be missing here")));
  const rows = writes.flatMap((write) => (write.gap_after ? [gap(), row(write)] : [row(write)]));
  const back = writes.find((write) => write.back != null)?.back;
  const argument = back != null && shell(key);
  return h(
    "section.block",
    h("h2", writes.some(({ what }) => what === "set") ? "Earlier values" : "Changes"),
    h("table.past", h("tbody", rows)),
    writes.some((write) => write.transferred) &&
      h("p.muted.note", "A state transfer skips the writes that this member has missed, so they aren't listed."),
    argument && h("p.muted.note", "To print one: ", h("code", isolated(command(page, `get ${argument} --back ${back}`)))),
  );
}

/** What the list of keys can't show. `found` is the reply that it is drawn from. */
function pickerNote(page, found) {
  if (!found) return page.failure ? "The daemon does not answer." : "Searching…";
  if (found.kind) return isolated(found.message);
  if (found.next != null) return "There are more keys. Type a part of a name to find them.";
  return page.filter && !found.cells.length ? "No key matches." : "";
}

const href = (cell) => `#/keys/${encodeURIComponent(cell.key)}`;

/** Opens the first key that the filter has found, once the user has pressed Enter. */
function openFirst(page, found) {
  if (!page.isFilterEntered || !found) return;
  page.isFilterEntered = false;
  if (found.cells?.length) location.hash = href(found.cells[0]);
}

function picker(page, found, cell, conflicts) {
  const inConflict = new Set(conflicts.map(({ key }) => key));
  const onsubmit = (event) => {
    event.preventDefault();
    page.set({ isFilterEntered: true });
  };
  const item = (each) =>
    h(
      "li",
      { key: each.key },
      h(
        "a",
        { href: href(each), "aria-current": each.key === cell?.key && "true" },
        h("code", isolated(each.key)),
        h("span", { class: `v ${hasSiblings(each) || inConflict.has(each.key) ? "is-suspect" : ""}` }, isolated(summary(each))),
      ),
    );
  return h(
    "nav",
    { "aria-label": "Keys" },
    h(
      "form",
      { onsubmit },
      h("input", {
        type: "search",
        placeholder: "Filter",
        "aria-label": "Filter keys",
        value: page.filter,
        oninput: (event) => page.set({ filter: event.target.value, isFilterEntered: false }),
      }),
    ),
    h("ul.pick", found?.cells?.map(item)),
    h("p.muted.note", { role: "status" }, pickerNote(page, found)),
  );
}

/** The first page of all keys, after the keys in conflict, which may be on any page. */
function firstKeys(first, conflicts) {
  if (!first || !conflicts) return null;
  if (first.kind || conflicts.kind) return first.kind ? first : conflicts;
  const inConflict = new Set(conflicts.cells.map(({ key }) => key));
  return { ...first, cells: [...conflicts.cells, ...first.cells.filter(({ key }) => !inConflict.has(key))] };
}

export const keys = {
  reads: () => ({}),
  draw(page) {
    const conflicts = search(page, "conflicts", `${PAGE}&conflicts`);
    const first = firstKeys(search(page, "cells", PAGE), conflicts);
    const isChosen = page.argument != null;
    if (!first && !isChosen) return null;
    const tools = page.reply("lab") && h("div.row.tools", observerSwitch(page));
    if (first?.kind && !isChosen) return [screenHead(page, "The keys are not known.", reason(page, first)), tools];
    const found = page.filter ? search(page, "found", `${PAGE}&search=${encodeURIComponent(page.filter)}`) : first;
    openFirst(page, found);
    const chosen = isChosen && lookUp(page, found?.cells ?? []);
    // On a small screen the list has the page to itself.
    const cell = isChosen ? chosen.cell : innerWidth <= 900 ? null : found?.cells?.[0];
    const argument = cell && hasSiblings(cell) && shell(cell.key);
    const known = cell && trace(page, cell);
    const name = (key) => h(`h2.name.${brief(key) === key ? "short" : "long"}`, h("code", isolated(key)));
    return [
      isChosen && h("a.back.narrow", { key: "back", href: "#/keys" }, "← Keys"),
      screenHead(page, ...(isChosen ? summaryOfOne(page, chosen) : summaryOfAll(page, conflicts))),
      tools,
      h(
        "div",
        { key: "keys", class: `keys ${isChosen ? "one" : ""}` },
        picker(page, found, cell, conflicts?.cells ?? []),
        cell &&
          h(
            "article",
            name(cell.key),
            content(cell) ?? (!isChosen && h("div.value", h("div", h("p.big", isolated(summary(cell)))))),
            argument &&
              h("p.muted.note", "To settle it: ", h("code", isolated(command(page, `set ${argument} VALUE`)))),
            h(
              "section.block",
              h("h2", "How the last write travelled", known && h("span.aside", `asked at ${dated(known.at)}`)),
              traceTable(known),
            ),
            earlier(page, cell.key, cell.version),
          ),
        !cell && isChosen && h("article", name(page.argument), !chosen.isLoading && earlier(page, page.argument, null)),
      ),
    ];
  },
};
