// The screen DHT: the members in the id space, and for one record its place, its owners, its holders and a lookup.
import { h, isolated, time } from "./draw.js";
import { bitsOf, distance, sharedBits, tree } from "./id-space.js";
import { observerSwitch } from "./lab.js";
import { brief, count, duration, list } from "./text.js";
import { names, reason, screenHead, suggestion } from "./view.js";

/** The pause between two searches for the holders, and the time that the members have to answer one. */
const FIND_MS = 2000;
/** The time for a lookup and the search after it. The page's server waits six seconds. */
const LOOKUP_MS = 5500;
const RECORDS_SHOWN = 8;
/** The pause between two searches of this daemon's own records. */
const RECORDS_MS = 2000;
const BITS_SHOWN = 12;

/** By a member's response: the words for its copy, and their class. */
const COPY = {
  holds: ["holds it"],
  stale: ["older copy", "is-behind"],
  deleted: ["deleted", "muted"],
  absent: ["no copy", "muted"],
  refused: ["refused", "is-suspect"],
  waiting: ["no answer", "is-suspect"],
  late: ["no answer", "is-suspect"],
  unreachable: ["not connected", "is-suspect"],
};
const holds = ({ response }) => response === "holds" || response === "stale";

/** As in `chinwag dht find`, 64 hexadecimal digits are a hash, unless this prefix precedes them. */
const CELL_PREFIX = "/chinwag/cell/";
const isHash = (target) => /^[0-9a-f]{64}$/i.test(target);
const label = (target) => brief(target, isHash(target) ? 8 : 32);
const href = (target) => `#/dht/${encodeURIComponent(target)}`;

function recordPath(target, query) {
  if (isHash(target)) return `/v1/dht/find/blob/${target}?${query}`;
  const key = target.startsWith(CELL_PREFIX) ? target.slice(CELL_PREFIX.length) : target;
  return `/v1/dht/find/cell?key=${encodeURIComponent(key)}&${query}`;
}
const findPath = (page) => recordPath(page.argument, `timeout_ms=${FIND_MS}`);
const lookupPath = (page) => recordPath(page.argument, `lookup&timeout_ms=${LOOKUP_MS}`);

/** A lookup dials members and is logged, so it runs once for each chosen record, and then only on request. */
function lookUp(page) {
  page.call("lookup", lookupPath(page));
}

/** The heading and the line below it, for a record. */
function summary(target, { asked, owners, offline = [], unasked = [] }) {
  const record = isolated(label(target));
  const namesOf = (test) => asked.filter(test).map(({ name }) => name);
  const holders = namesOf((member) => member.owner && holds(member));
  const strays = namesOf((member) => !member.owner && holds(member));
  const silent = namesOf(({ owner, response }) => owner && ["waiting", "late", "unreachable"].includes(response));
  const nearest = list(namesOf((member) => member.owner));
  if (!holders.length && !strays.length) {
    const unknown = [...new Set([...silent, ...unasked])];
    if (unknown.length) return [["No member that answered holds ", record, "."], `${names(unknown)} may hold it.`];
    const isDeleted = asked.some(({ response }) => response === "deleted");
    const heading = isDeleted ? [record, " was deleted."] : ["No owner holds ", record, "."];
    return [heading, nearest && `A put would store it on ${nearest}.`];
  }
  let line = `Its owners are the online members nearest to it${isHash(target) ? " that store files" : ""}: ${nearest}.`;
  if (silent.length) line += ` ${list(silent)} did not answer, and may hold it too.`;
  if (offline.length) line += ` It has fewer owners while ${names(offline)} ${offline.length === 1 ? "is" : "are"} offline.`;
  if (strays.length) line += ` It is also on ${list(strays)}.`;
  return [[record, ` is on ${holders.length} of ${count(owners, "owner")}.`], line];
}

function heading(page, members, found) {
  if (page.argument == null)
    return [
      `${count(members.length, "member")} in the id space.`,
      `A record is stored on the members nearest to it. Enter any key to see which those are. ` +
        `A put stores one. ${suggestion(page, "dht put motto hello")}`,
    ];
  if (found) return summary(page.argument, found);
  const record = isolated(label(page.argument));
  const failed = page.replies.found;
  if (failed?.path !== findPath(page)) return [["Searching for ", record, "…"], ""];
  return [["The search for ", record, " failed."], [failed.reply.message, ...(failed.reply.because ?? [])].join(": ")];
}

/** This daemon's records of one kind that contain the field's text, with one more than is shown; null until they arrive. */
function search(page, kind) {
  const path = `/v1/dht/records?kind=${kind}&limit=${RECORDS_SHOWN + 1}&contains=${encodeURIComponent(page.recordFilter)}`;
  return page.ask(`${kind}s`, path, { maxAge_ms: RECORDS_MS })?.reply;
}

/** A field for any key, and links to this daemon's own records. No member has a list of all records. */
function picker(page) {
  // The chunks of files would outnumber the keys in a common list.
  const replies = [search(page, "register"), search(page, "blob")];
  const failure = replies.find((reply) => reply?.kind);
  const keys = replies[0]?.records?.map(({ key }) => key) ?? [];
  const hashes = replies[1]?.records?.map(({ hash }) => hash) ?? [];
  const isAbsent = page.recordFilter && replies.every((reply) => reply?.records?.length === 0);
  const spelled = (key) => (isHash(key) || key.startsWith(CELL_PREFIX) ? CELL_PREFIX + key : key);
  const targets = [...keys.sort().map(spelled), ...hashes];
  const link = (target) =>
    h("a", { key: target, href: href(target), "aria-current": target === page.argument && "true" }, h("code", isolated(label(target))));
  const onsubmit = (event) => {
    event.preventDefault();
    location.hash = href(page.recordFilter);
    // The page leaves the text of a focused field alone.
    document.activeElement.blur();
    page.set({ recordFilter: "" });
  };
  return h(
    "form.row.tools.records",
    { key: "records", onsubmit },
    h("input", {
      type: "search",
      placeholder: "Key or hash",
      "aria-label": "A record's key or hash",
      value: page.recordFilter,
      oninput: (event) => page.set({ recordFilter: event.target.value }),
    }),
    h("button", "Find"),
    targets.length > 0 && h("span.muted", `Stored on ${page.reply("status").name}:`),
    targets.slice(0, RECORDS_SHOWN).map(link),
    targets.length > RECORDS_SHOWN && h("span.muted", "Type a part of a key or hash to see others."),
    isAbsent && h("span.muted", `No record on ${page.reply("status").name} matches. Find asks the other members.`),
    failure && h("span.muted", isolated(failure.message)),
  );
}

/** The first bits of an id. Those that it shares with the record are bold. */
function bitsCell(bits, record) {
  const shared = record ? Math.min(BITS_SHOWN, sharedBits(bits, record.bits)) : 0;
  return h("td.bits", h("code", h("b", bits.slice(0, shared)), bits.slice(shared, BITS_SHOWN), "…"));
}

function distanceCell(bits, record) {
  const { factor, exponent } = distance(bits, record.bits);
  return h("td.distance", `${factor.toFixed(2)} × 2`, h("span.off", "^"), h("sup", String(exponent)));
}

/** A member's step in the lookup: its number, and a bar for the time until its answer. */
function stepCell(member, steps) {
  if (!steps) return h("td.step");
  const n = steps.findIndex(({ id }) => id === member.id);
  if (n < 0) return h("td.step.muted", member.isSelf && "asks");
  const { after_us, answered, dialled } = steps[n];
  const longest = Math.max(1, ...steps.map((step) => step.after_us));
  const bar = h("rect", { class: answered ? "s-writes" : "s-suspect", width: `${(100 * after_us) / longest}%`, height: 6 });
  const words = answered ? duration(after_us / 1000) + (dialled ? ", dialled" : "") : "no answer";
  return h(
    "td.step",
    h(
      "div",
      h("b", { class: answered ? "" : "is-suspect" }, String(n + 1)),
      h("svg", { "aria-hidden": "true", height: 6 }, bar),
      h("span", { class: answered ? "muted" : "is-suspect" }, words),
    ),
  );
}

function memberRow(member, record, steps) {
  const { id, name, state, bits, asked, kind } = member;
  const [copy, tone] = COPY[asked?.response] ?? [asked?.response];
  const role = asked?.owner && `owner ${asked.rank + 1}`;
  return h(
    "tr",
    { key: id, class: kind },
    h("th", { scope: "row" }, h("a", { href: `#/member/${encodeURIComponent(name)}` }, isolated(name))),
    bitsCell(bits, record),
    record && distanceCell(bits, record),
    h("td.role", role || ((state !== "alive" || !record) && h(`span.is-${state}`, state))),
    record && [h("td.copy", h("span", { class: tone, title: asked?.why }, copy)), stepCell(member, steps)],
  );
}

function recordRow(record) {
  return h(
    "tr.record",
    { key: "record" },
    h("th", { scope: "row" }, h("code", isolated(record.name))),
    bitsCell(record.bits, record),
    h("td.distance", "0"),
    h("td", { colspan: 3 }, "the record"),
  );
}

function picture(page, members, found, lookup) {
  const leaves = members.map((member) => {
    const asked = found?.asked.find(({ id }) => id === member.id);
    const isSelf = member.id === page.reply("status").id;
    return { ...member, bits: bitsOf(member.position), asked, isSelf, kind: asked?.owner ? "owner" : "other" };
  });
  const record = found && { kind: "record", name: label(page.argument), bits: bitsOf(found.position) };
  if (record) leaves.push(record);
  leaves.sort((a, b) => (a.bits < b.bits ? -1 : 1));
  const columns = record
    ? { member: "Member", bits: "Position", distance: "Distance", role: "Role", copy: "Copy", step: "Lookup" }
    : { member: "Member", bits: "Position", state: "State" };
  return h(
    "div.space",
    tree(leaves),
    h(
      "table",
      h("thead", h("tr", Object.entries(columns).map(([name, title]) => h(`th.${name}`, { scope: "col" }, title)))),
      h("tbody", leaves.map((leaf) => (leaf === record ? recordRow(record) : memberRow(leaf, record, lookup?.steps)))),
    ),
  );
}

function lookupResult(page, lookup) {
  if (page.isCalling("lookup")) return "A Kademlia lookup is running…";
  if (!lookup) return "The Kademlia lookup did not finish, because members answer slowly or can't be reached.";
  const { steps, found_owners, list_owners } = lookup;
  const start = ["At ", time(page.replies.lookup.at), " a Kademlia lookup "];
  if (!steps.length) return [start, "had no other member to ask."];
  const result =
    list(found_owners) === list(list_owners)
      ? "the same owners as the member list"
      : `${list(found_owners)}, whereas the member list gave ${list(list_owners)}`;
  return [start, `asked ${count(steps.length, "member")}, numbered in the order of their answers. It found ${result}.`];
}

function lookupLine(page, lookup) {
  const onclick = () => {
    lookUp(page);
    page.set({});
  };
  return h("div.lookup", h("p", lookupResult(page, lookup)), h("button", { onclick }, "Look up again"));
}

export const dht = {
  reads: () => ({ positions: "/v1/dht/positions" }),
  poll(page) {
    if (page.argument == null || page.failure) return;
    const { found, lookup } = page.replies;
    if (lookup?.path !== lookupPath(page)) lookUp(page);
    if (found?.path !== findPath(page) || Date.now() - found.at > FIND_MS) page.call("found", findPath(page));
  },
  draw(page) {
    const reply = page.replies.positions?.reply;
    if (!reply) return null;
    const tools = page.reply("lab") && h("div.row.tools", observerSwitch(page));
    if (reply.kind) return [screenHead(page, "The members are not known.", reason(page, reply)), tools];
    const found = page.argument == null ? null : page.reply("found", findPath(page));
    const lookup = found && page.reply("lookup", lookupPath(page))?.lookup;
    const isShortened = page.argument != null && label(page.argument) !== page.argument;
    return [
      screenHead(page, ...heading(page, reply.members, found)),
      isShortened && h("p.note", h("code", isolated(page.argument))),
      tools,
      picker(page),
      picture(page, reply.members, found, lookup),
      h(
        "p.muted.note",
        "The tree forks at the first bit in which positions differ: 0 goes up, and 1 down. ",
        "The later two branches part, the smaller their XOR distance is.",
      ),
      found && lookupLine(page, lookup),
    ];
  },
};
