// The screen of one member: its state, the evidence for it, and the writes that it lacks.
import { h, isolated, time } from "./draw.js";
import { stateOf } from "./history.js";
import { phiChart } from "./phi.js";
import { axis, backToNow, frame, bars, faultsAsText } from "./strip.js";
import { brief, count, duration, list, says } from "./text.js";
import { healthNow, momentText, screenHead } from "./view.js";

/** Entries of the two lists. */
const [EVIDENCE_MAX, KEYS] = [12, 10];
/** Findings about the same ping arrive within this time. */
const TOGETHER_MS = 2000;
const back = { href: "#/", words: "Members" };

const NOT_REACHED = {
  refused: "its address refuses connections",
  rejected: "its address refuses connections",
  timed_out: "its address does not answer",
  denied: "refused to admit this daemon",
  busy: "had no capacity for a connection",
  reset: "a new connection broke at once",
  wrong_peer: "another daemon answers at its address",
};
const FOUND = {
  alive: "got an answer from it",
  silent: "got no answer from it",
  refused: "found that its address refuses connections",
};
const EVIDENCE = {
  unanswered: ({ rto_ms }) => `did not answer a ping within ${duration(rto_ms)}`,
  broken: () => "the connection broke",
  not_reached: ({ why }) => NOT_REACHED[why] ?? "could not be dialled",
  probe_requested: ({ members }) => `${list(members)} ${members.length === 1 ? "was" : "were"} asked to ping it`,
  probe_result: ({ all, found }) => `${list(all)} ${FOUND[found] ?? `found: ${found}`}`,
  reported_down: ({ by, phi }) => `${by} reports it down (φ ${phi.toFixed(1)}); this daemon checks that`,
  accused: ({ state, by, phi }) =>
    `${state === "suspect" ? "suspected" : "declared down"} by ${by} (φ ${phi.toFixed(1)})`,
  silence_timeout: ({ silent_ms }) => `declared down after ${duration(silent_ms)} of silence`,
  local_stall: () => "this daemon did not run for a while, so earlier evidence does not count",
  offline: () => "no member answered this daemon, so earlier evidence does not count",
  answered: () => "answered",
  alive: ({ incarnation }) => `confirmed that it is alive (incarnation ${incarnation})`,
  reported_alive: () => "other members report it alive",
  stopped: () => "stopped",
};

/** Evidence, newest first. The results of several indirect probes of one ping are merged. */
function evidence(entries, asked, until) {
  const out = [];
  for (const entry of entries.toReversed()) {
    const at = asked - entry.last_ms;
    if (at >= until) continue;
    const isSame = (other) => other.found && other.found === entry.found && Math.abs(other.at - at) < TOGETHER_MS;
    const same = entry.what === "probe_result" && out.slice(-4).find(isSame);
    if (!same) out.push({ ...entry, at, all: [entry.by] });
    else {
      same.all = [...new Set([...same.all, entry.by])].sort();
      same.times += entry.times;
    }
  }
  return out.sort((a, b) => b.at - a.at).slice(0, EVIDENCE_MAX);
}

function evidenceList(page, member, reply) {
  if (member.self) return h("p.muted.list", "A daemon collects no evidence about itself.");
  const until = page.at == null ? Infinity : (page.at + 1) * 1000;
  const entries = evidence(reply.evidence, page.replies.explain.at, until);
  if (!entries.length)
    return h(
      "p.muted.list",
      page.at == null ? "There are no recent incidents." : "The evidence of that time is not kept.",
    );
  const line = (entry) => {
    const tone = { accused: entry.state, silence_timeout: "down" }[entry.what];
    const words = EVIDENCE[entry.what]?.(entry) ?? entry.what;
    return h(
      "li",
      time(entry.at),
      h("span", { class: `what ${tone ? `is-${tone}` : ""}` }, words),
      entry.times > 1 && h("span.end", `${entry.times} times`),
    );
  };
  return h("ul.list", entries.map(line));
}

/** The keys of the writes that a member lacks. */
function missing(diff) {
  const note = (words) => h("p.muted.list", words);
  if (!diff) return null;
  if (diff.kind) return note(diff.message);
  if (diff.in_sync) return note("Nothing. It has the same state as this daemon.");
  const key = ({ key, writes }) => h("li", h("code.what", isolated(key)), h("span.end", count(writes, "write")));
  const here = ({ name, writes }) =>
    h("li", h("span.what", `${count(writes, "write")} by ${name} ${writes === 1 ? "is" : "are"} missing here`));
  const more = Math.max(0, diff.keys.length - KEYS) + diff.more_keys;
  return [
    h("ul.list", diff.keys.slice(0, KEYS).map(key), diff.we_lack.map(here)),
    more > 0 && h("p.muted.note", `and ${count(more, "more key")}`),
    diff.beyond_log > 0 && h("p.muted.note", `${count(diff.beyond_log, "write")} will arrive by state transfer.`),
  ];
}

/** φ as a bar: at its end the member is declared down. */
function suspicion(phi, suspect, down) {
  const width = 80;
  const part = Math.min(width, (phi / down) * width);
  return h(
    "span.phi",
    h(
      "svg",
      { "aria-hidden": "true", height: 8 },
      h("rect.rail", { width, height: 8 }),
      h("rect", { class: phi >= suspect ? "s-suspect" : "s-edge", width: part, height: 8 }),
    ),
    `${phi.toFixed(1)} of ${down}`,
  );
}

/** `/ip4/10.77.0.4/udp/7171/quic-v1` as `10.77.0.4:7171`. */
function socket(address) {
  const [, kind, host, , port] = address.split("/");
  return kind === "ip6" ? `[${host}]:${port}` : `${host}:${port}`;
}

function details({ member, phi_suspect, phi_down }, isNow) {
  const tags = Object.entries(member.tags ?? {}).map(([name, text]) => (text ? `${name}=${text}` : name));
  const address = member.address ?? member.addresses[0];
  const facts = [
    ["φ", isNow && member.phi != null && suspicion(member.phi, phi_suspect, phi_down)],
    ["Round trip", isNow && member.rtt_ms != null && duration(member.rtt_ms)],
    ["Incarnation", isNow && String(member.incarnation)],
    ["Tags", isNow && tags.length > 0 && isolated(tags.join(" "))],
    ["Reports", isNow && member.health && isolated(member.health.replaceAll("_", " "))],
    ["Address", isNow && address && h("code", socket(address))],
    ["Id", h("code", member.id)],
  ];
  return h(
    "dl",
    facts.filter(([, fact]) => fact).map(([name, fact]) => [h("dt", name), h("dd", fact)]),
  );
}

function conclusion(page, member, health) {
  const { name } = member;
  const is = page.at == null ? "is" : "was";
  const { kind, words } = stateOf(health);
  const cannotReach = `${page.history.name} ${page.at == null ? "can't" : "couldn't"} reach ${name}.`;
  const headings = {
    blank: page.at == null ? `${name} is new here.` : `There is no record of ${name}.`,
    stopped: `${name} ${page.at == null ? "has" : "had"} stopped.`,
    behind: `${name} ${is} behind${page.at == null && member.behind ? ` by ${count(member.behind, "write")}` : ""}.`,
    silent: cannotReach,
    unreachable: cannotReach,
  };
  const heading = headings[kind] ?? `${name} ${is} ${words}.`;
  return page.at == null ? heading : `At ${momentText(page, page.at)} ${heading}`;
}

function detail({ self, heard_ms, last_seen_unix_ms, seen_by, down_in_ms }) {
  if (self) return "It is the daemon that this page asks.";
  if (last_seen_unix_ms != null)
    return `Last seen ${duration(Math.max(0, Date.now() - last_seen_unix_ms))} ago${says(seen_by)}.`;
  const heard = heard_ms == null ? "This daemon is not connected to it." : `Last seen ${duration(heard_ms)} ago.`;
  const down =
    down_in_ms == null ? "" : ` It will be declared down in ${Math.ceil(down_in_ms / 1000)} s unless it answers.`;
  return heard + down;
}

const path = (page, what) => `/v1/${what}/${encodeURIComponent(page.argument)}`;

export const member = {
  hasPast: true,
  reads(page) {
    const reads = { explain: path(page, "explain") };
    // The daemon knows what a member lacks while they are connected.
    const known = page.reply("explain", reads.explain)?.member ?? page.member(page.argument);
    if (known && !known.self && known.heard_ms != null && ["alive", "suspect"].includes(known.state))
      reads.diff = path(page, "diff");
    return reads;
  },
  draw(page) {
    const explain = page.replies.explain;
    if (!page.history || explain?.path !== path(page, "explain")) return null;
    if (explain.reply.kind)
      return screenHead(
        page,
        ["No member is called ", isolated(brief(page.argument)), "."],
        "It may have been forgotten.",
        back,
      );
    const { history, at } = page;
    const { member } = explain.reply;
    const isNow = at == null;
    const recorded = isNow ? history.at(member.id, history.seconds.end) : history.at(member.id, at, history[page.span]);
    const heading = conclusion(page, member, isNow ? healthNow(member, recorded) : recorded);
    const span = frame(page);
    const row = history.row(span.series, member.id);
    const diff = page.replies.diff?.path === path(page, "diff") && page.replies.diff.reply;
    const label = faultsAsText(span, member.name, row);
    // The chart ends with "now", which an old reply doesn't reach.
    const hasChart = isNow && !page.failure && !member.self;
    const isMissingAsked = this.reads(page).diff != null;
    return [
      screenHead(page, heading, isNow ? detail(member) : "", back),
      h(
        "section.strip.one",
        bars({ ...span, row, width: page.wide, height: 40, at, label }),
        axis(page, page.wide, heading),
        backToNow(page),
      ),
      h(
        "div.two",
        h("section", h("h2", "Why"), hasChart && phiChart(history.name, explain.reply), evidenceList(page, member, explain.reply)),
        h(
          "div",
          isNow && isMissingAsked && h("section.block", h("h2", `Missing on ${member.name}`), missing(diff)),
          h("section.block", h("h2", "Details"), details(explain.reply, isNow)),
        ),
      ),
    ];
  },
};
