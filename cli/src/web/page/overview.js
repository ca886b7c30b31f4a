// The screen Now: all members, what happened to them, and the latest writes.
import { h, head, rich, isolated, time } from "./draw.js";
import { lengthOf, outages, state } from "./history.js";
import { frame, strip } from "./strip.js";
import { brief, clock, count, dated, duration, minute, thousands, value } from "./text.js";
import { names, overview, suggestion } from "./view.js";

/** Entries of each list below the strip. */
const LINES = 8;
/** Writes that the daemon keeps. */
const WRITES_KEPT = 256;
const PAST_WRITES = `/v1/writes?limit=${WRITES_KEPT}`;
/** The daemon has sampled the writes of a second this long after its start. */
const SAMPLED_S = 2;

const REMOVALS = { left: "left", evicted: "was evicted" };

/** Describes a fault of one or several members, in the present or the past tense, as the `observer` has seen it. */
function describeFault({ names: all, kind }, open, observer) {
  const [is, has, was] = all.length === 1 ? ["is", "has", "was"] : ["are", "have", "were"];
  if (kind in REMOVALS) return `${names(all)} ${REMOVALS[kind]}`;
  if (kind === "blank") return `${names(all)} did not run`;
  if (kind === "asleep") return `${names(all)} slept`;
  if (["silent", "unreachable"].includes(kind)) return `${observer} ${open ? "can't" : "couldn't"} reach ${names(all)}`;
  if (kind === "stopped") return `${names(all)} ${open ? `${has} stopped` : "stopped"}`;
  return `${names(all)} ${open ? is : was} ${state(kind).words}`;
}

/** Nothing is known about the time before the observer's record begins. */
function noFaults(page, { since, step }, from) {
  if (since <= from + step) return "No faults in this time.";
  if (since > (page.at ?? page.until)) return "Nothing is recorded yet.";
  return `No faults since ${dated(since * 1000, step > 1 ? minute : clock)}, when the record of ${page.history.name} begins.`;
}

/** The faults until the shown moment with their durations, and the removals of members. */
function faultList(page, members) {
  const { series, from } = frame(page);
  const end = Math.min(page.at == null ? Infinity : page.at + series.step, series.end + series.step);
  const removals = (page.reply("members").former ?? [])
    .map(({ name, removal, at_unix_ms }) => ({ names: [name], kind: removal, t: Math.floor(at_unix_ms / 1000) }))
    .filter(({ t }) => t >= from && (page.at == null || t < end));
  const all = [...removals, ...outages(page.history, series, from, end, members)];
  const faults = all.sort((a, b) => b.t - a.t).slice(0, LINES);
  if (!faults.length) return h("p.muted.list", noFaults(page, series, from));
  // The member list is newer than the last complete second, and may show that a fault is over.
  const isFaulty = (name) => members.some((member) => member.name === name && member.health !== 0x30);
  const isCoarse = series.step > 1;
  const line = (fault) => {
    const open = fault.open && fault.names.some(isFaulty);
    const length = fault.end && lengthOf(fault, series);
    return h(
      "li",
      { key: `${fault.t} ${fault.kind} ${fault.names[0]}` },
      time(fault.t * 1000, fault.end && isCoarse ? minute : clock),
      h("span", { class: `what ${open ? `is-${fault.kind}` : ""}` }, describeFault(fault, open && page.at == null, page.history.name)),
      !!length && h("span.end", `${open ? "for " : ""}${length}`),
    );
  };
  return h("ul.list", faults.map(line));
}

/** The value of a write. The daemon cuts a long one, perhaps within an emoji. */
function written(write) {
  const text = value(write);
  if (!write.cut) return text;
  return write.value == null ? `more than ${text}` : brief(text, text.length - 1);
}

const CHANGES = {
  set: (write) => `= ${written(write)}`,
  merge: (write) => `= ${written(write)} in conflict`,
  incr: ({ by }) => `${by < 0 ? "−" : "+"} ${thousands(String(by).replace("-", ""))}`,
  sadd: (write) => `+ ${written(write)}`,
  srem: (write) => `− ${written(write)}`,
  enable: () => "on",
  disable: () => "off",
  del: () => "deleted",
};

/** The number of members that have a write, or those that lack it. */
function replication({ at_unix_ms, on, of, after_ms, lacked_by }, now) {
  if (after_ms != null) return `on ${on} of ${of} after ${duration(after_ms)}`;
  // A write counts as missing only after a second.
  const isLate = now - at_unix_ms > 1000 && lacked_by.length;
  if (!isLate) return `on ${on} of ${of}`;
  return `missing on ${of - on > lacked_by.length ? count(of - on, "member") : names(lacked_by)}`;
}

/** The same for the time just before `until`. Empty if the daemon has not kept that. */
function replicationUntil(write, until) {
  if (!write.stages) return replication(write, until);
  const stage = write.stages.findLast(({ since_unix_ms }) => since_unix_ms < until);
  if (!stage) return "";
  return replication({ ...write, ...stage, after_ms: stage.on === stage.of ? write.after_ms : null }, until);
}

/** Whether the latest reply has all that the daemon knows about the writes until the shown moment. */
const coversPast = ({ replies: { writes }, at }) => writes?.path === PAST_WRITES && writes.at > (at + SAMPLED_S) * 1000;

function latest(page) {
  const reply = page.reply("writes");
  if (!reply) return null;
  const until = page.at == null ? Infinity : (page.at + 1) * 1000;
  const isLoading = page.at != null && page.replies.writes.path !== PAST_WRITES && !page.failure;
  if (isLoading) return h("p.muted.list", "Asking the daemon…");
  const writes = reply.writes.filter((write) => write.at_unix_ms < until).slice(0, LINES);
  if (!writes.length)
    return h(
      "p.muted.list",
      page.at == null
        ? rich(`No writes since ${page.history.name} started. ${suggestion(page, "set greeting hello")}`)
        : "No writes yet at that moment, or no record of them.",
    );
  const line = (write) => {
    const path = [write.key, ...(write.field ?? [])].join("/");
    return h(
      "li",
      { key: `${write.at_unix_ms} ${path} ${write.origin} ${value(write)}` },
      time(write.at_unix_ms),
      h(
        "a.what",
        { href: `#/keys/${encodeURIComponent(write.key)}` },
        h("code", isolated(path)),
        " ",
        h("span.muted", isolated((CHANGES[write.what] ?? (() => write.what))(write)), ` by ${write.origin}`),
        write.transferred && h("span.muted", " (state transfer)"),
      ),
      h("span.end", page.at == null ? replication(write, page.replies.writes.at) : replicationUntil(write, until)),
    );
  };
  return h("ul.list.writes", writes.map(line));
}

/** The requests for the strip and the two lists. */
export function reads(page) {
  const members = "/v1/members?all=true";
  if (page.at == null) return { members, writes: `/v1/writes?limit=${LINES}` };
  return coversPast(page) ? { members } : { members, writes: PAST_WRITES };
}

/** The lists of faults and of the latest writes. */
export const lists = (page, members) =>
  h(
    "div.two",
    h("section", h("h2", "What happened"), faultList(page, members)),
    h("section", h("h2", "Latest writes"), latest(page)),
  );

/** All members, what happened to them, and the latest writes. */
export const now = {
  hasPast: true,
  reads,
  draw(page) {
    const seen = overview(page);
    return seen && [head(seen.heading, seen.line), strip(page, seen.members, seen.heading), lists(page, seen.members)];
  },
};
