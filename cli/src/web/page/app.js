// The live view of an overlay, as one of its members sees it: polling, routing and drawing.
import { Calls, isOutdated } from "./calls.js";
import { dht } from "./dht.js";
import { h, morph } from "./draw.js";
import { files } from "./files.js";
import { History } from "./history.js";
import { keys } from "./keys.js";
import { member } from "./member.js";
import { lab, observerSwitch } from "./lab.js";
import { Moments } from "./moments.js";
import { now } from "./overview.js";
import { reach } from "./reach.js";
import { request, MEMBERS_TIMEOUT_MS, FetchError } from "./server.js";
import { services } from "./services.js";
import { brief, dated } from "./text.js";
import { takeToken, waitForToken } from "./token.js";
import { opening } from "./view.js";

/** The polling interval. */
const POLL_MS = 1000;
/** The back-off after the first, the second and every further failure. */
const RETRY_MS = [1000, 2000, 5000];

/**
 * By the first part of the address. A screen has `reads(page)`, the paths that it needs by name, and `draw(page)`, which
 * returns null if their replies have not arrived. If it `hasPast` it can show an earlier moment. `poll(page)` starts
 * requests that the others don't wait for.
 */
const SCREENS = { "": now, member, keys, files, dht, services, reach, lab };
const TABS = { "": "Now", keys: "Keys", files: "Files", dht: "DHT", services: "Services", reach: "Connectivity", lab: "Lab" };

/** The state that all screens share. */
const page = {
  /** The member of a lab that is asked, or null for the daemon that the command shows. */
  observer: null,
  /** The latest replies by name, each with its `path` and the time of its arrival. */
  replies: {},
  history: null,
  /** Whether the page has asked the daemon without a break since its last history, and so knows when it did not run. */
  isWatching: false,
  /** The reason why the last request failed. */
  failure: null,
  reason: "",
  /** The time of the last reply. */
  answered: Date.now(),
  /** The moment that is shown, in Unix seconds, or null for the present. */
  at: null,
  /** The series of the history that the strip shows. */
  span: "seconds",
  /** The widths of the strip's two parts, and of the page. */
  width: 600,
  last: 200,
  wide: 1136,
  /** The route's argument: a member, a key or a record. */
  argument: null,
  /** The text in the filter of the keys. */
  filter: "",
  /** Whether Enter was pressed in that filter, so that its first match is opened when it is known. */
  isFilterEntered: false,
  /** The text in the field for a record of the DHT. */
  recordFilter: "",
  /** The values that each member of a lab reported last, by name. `isStale` if it did not answer the latest request. */
  held: new Map(),

  /** The latest reply by this name, unless it is an error or belongs to another path. */
  reply(name, path) {
    const known = this.replies[name];
    return known && (!path || known.path === path) && !known.reply.kind ? known.reply : null;
  },

  /** A member of the latest list. */
  member(name) {
    return this.reply("members")?.members.find((member) => member.name === name);
  },

  /** The end of the strip. It moves on while the daemon does not answer. */
  get until() {
    const silent = this.failure ? Math.round((Date.now() - this.answered) / 1000) : 0;
    return this.history.seconds.end + 1 + silent;
  },

  /** The moment that the words are about, or null for the present. */
  get asOf() {
    return this.at ?? (this.failure && this.history ? this.history.seconds.end : null);
  },

  set(changes) {
    Object.assign(this, changes);
    if (shownScreen.hasPast) moments.current = this.at == null ? null : { at: this.at, span: this.span, hash: location.hash };
    draw();
  },

  /** Moves the page to a moment, or back to the present. */
  show(t) {
    const wasLive = this.at == null;
    this.set({ at: t == null || t >= this.history[this.span].last(this.until) ? null : t });
    // The past needs a longer list of writes.
    if (wasLive && this.at != null) refresh();
  },

  /** Sends a request that involves other members, and may take seconds. */
  call: (name, path) => calls.start(name, path),

  isCalling: (name) => calls.isRunning(name),

  /**
   * The latest answer for this very path, or null. Sends the request if there is none, or if it is out of date. While the
   * daemon does not answer, only the poll asks it.
   */
  ask(name, path, freshness = {}) {
    const known = this.replies[name]?.path === path ? this.replies[name] : null;
    if (!this.failure && (!known || isOutdated(known, freshness))) calls.start(name, path, freshness.version);
    return known;
  },

  /** Asks the lab for an action, and shows what follows from it. */
  async act(path, body = {}) {
    const failed = () => ({ kind: "gone", message: "The lab does not answer." });
    const reply = await request(`/lab/${path}`, { body, timeout: MEMBERS_TIMEOUT_MS }).catch(failed);
    this.refusal = reply.kind ? reply.message : null;
    if (reply.members) this.replies.lab = { path: "/lab", reply, at: Date.now() };
    // The action has its effect in the present, and may have started the observer.
    this.show(null);
    failures = 0;
    refresh();
  },

  /** Shows the overlay as another member of the lab sees it. */
  observe(observer) {
    calls.cancelAllBut("lab");
    if (shownScreen.hasPast) moments.current = null;
    Object.assign(this, {
      observer,
      history: null,
      at: null,
      failure: null,
      replies: { lab: this.replies.lab },
    });
    refresh();
  },
};
const calls = new Calls(
  (path, signal) => request(forObserver(path), { timeout: MEMBERS_TIMEOUT_MS, signal }),
  (name, answer) => {
    page.replies[name] = answer;
    draw();
  },
);
const moments = new Moments();

/** In a lab, a path names the member that is asked. */
function forObserver(path) {
  if (!page.observer || path.startsWith("/lab")) return path;
  return `${path}${path.includes("?") ? "&" : "?"}as=${encodeURIComponent(page.observer)}`;
}

/** Reads several paths at the same time: the replies by name, and the first error if some have none. */
async function read(paths) {
  const one = async ([name, path]) => [name, { path, reply: await request(forObserver(path)), at: Date.now() }];
  const results = await Promise.allSettled(Object.entries(paths).map(one));
  const replies = Object.fromEntries(results.filter((result) => result.value).map((result) => result.value));
  return { replies, error: results.find((result) => result.reason)?.reason };
}

let timer;
let turn = 0;
let failures = 0;

/** Fetches the screen's data, draws it, and repeats a second later. A hidden page doesn't poll. */
async function refresh() {
  clearTimeout(timer);
  const mine = ++turn;
  if (document.hidden) {
    page.isWatching = false;
    return;
  }
  const began = performance.now();
  const { reads, poll, hasPast } = route().screen;
  poll?.(page);
  // Only a lab's server has this path.
  if (!page.replies.lab || isOutdated(page.replies.lab, {})) page.call("lab", "/lab");
  let wait = POLL_MS;
  try {
    const history = `/v1/timeline${History.query(page.history)}`;
    const { replies, error } = await read({ status: "/v1/status", history, ...reads(page) });
    // Another screen or another observer was chosen in the meantime.
    if (mine !== turn) return;
    if (replies.lab) page.replies.lab = replies.lab;
    if (error) throw error;
    const refused = [replies.status, hasPast ? replies.history : null].find((each) => each?.reply.kind);
    if (refused) throw new FetchError("daemon", refused.reply.message);
    // A former member has no history, but still has its keys.
    const hasHistory = !replies.history.reply.kind;
    if (hasHistory) page.history = History.next(page.history, replies.history.reply, replies.status.reply.id, page.isWatching);
    page.isWatching = hasHistory;
    page.answered = Date.now();
    Object.assign(page.replies, replies);
    failures = 0;
    page.failure = null;
    // The first replies can require another request.
    const isWhole = ([name, path]) => page.replies[name]?.path === path;
    wait = Object.entries(reads(page)).every(isWhole) ? POLL_MS - (performance.now() - began) : 0;
  } catch (error) {
    if (!(error instanceof FetchError)) reportError(error);
    wait = RETRY_MS[Math.min(failures++, RETRY_MS.length - 1)];
    page.failure = error.failure ?? "daemon";
    page.reason = error.message;
    if (page.failure !== "daemon") page.isWatching = false;
  }
  timer = setTimeout(refresh, Math.max(0, wait));
  draw();
}

/** The screen of the address. */
function route() {
  const [, name = "", rest = ""] = /^#\/([^/]*)\/?(.*)$/s.exec(location.hash) ?? [];
  let argument = rest;
  try {
    argument = decodeURIComponent(rest);
  } catch {
    // Typed by hand: it is taken as it is.
  }
  const isKnown = Object.hasOwn(SCREENS, name) && (name !== "member" || argument);
  page.argument = (isKnown && argument) || null;
  return isKnown ? { name, screen: SCREENS[name] } : { name: "", screen: now };
}

function draw() {
  const { name, screen } = route();
  const main = document.getElementById("main");
  const status = page.reply("status");
  let content = (status || screen === lab) && screen.draw(page);
  // Until its replies arrive, a screen leaves the last one in place.
  if (!content && (page.failure || !main.querySelector("h1")))
    // In a lab, another member may still answer.
    content = [opening(page), page.reply("lab") && h("div.row.tools", observerSwitch(page))];
  if (content) morph(main, h("main", { id: "main", tabindex: "-1" }, !screen.hasPast && presentNote(), content));
  document.documentElement.toggleAttribute("data-lost", page.failure != null);
  morph(document.getElementById("bar"), bar(name, status));
  const heading = main.querySelector("h1")?.textContent.replace(/\.$/, "") ?? "chinwag";
  const title = [brief(heading), status?.overlay?.name].filter(Boolean).join(" · ");
  // In a title nothing isolates a value that changes the direction of text.
  document.title = title.replace(/[\u202a-\u202e\u2066-\u2069]/g, "");
  observeWidths(main);
}

/** The elements that give `page` its widths, by the name of the width. */
let measured = {};
const widths = new ResizeObserver(measure);

/** A redraw may replace these elements, and any content may widen a column beside them. */
function observeWidths(main) {
  const next = { wide: main, width: main.querySelector("td.time"), last: main.querySelector("td.last") };
  if (Object.entries(next).every(([name, node]) => measured[name] === node)) return;
  measured = next;
  widths.disconnect();
  for (const node of Object.values(next)) if (node) widths.observe(node);
}

/** For a user that comes from a past moment to a screen that has only the present. */
function presentNote() {
  if (!moments.current) return null;
  const onclick = () => {
    moments.revisit();
    navigate();
  };
  const back = h("button", { onclick }, `Back to ${dated(moments.current.at * 1000)}`);
  return h("p.row.present", { key: "present" }, "This view shows the present.", back);
}

function bar(screen, status) {
  const isLab = page.reply("lab") != null;
  const current = screen === "member" ? "" : screen;
  const tab = ([name, words]) =>
    (name !== "lab" || isLab) && h("a", { href: `#/${name}`, "aria-current": name === current && "page" }, words);
  return h(
    "header",
    { id: "bar" },
    h(
      "div.bar",
      h("a.name", { href: "#/" }, status?.overlay?.name ?? "chinwag", status && h("span", `as ${status.name} sees it`)),
      (status || isLab) && h("nav", { "aria-label": "Views" }, Object.entries(TABS).map(tab)),
    ),
  );
}

function measure() {
  const inside = (node) => {
    const { paddingLeft, paddingRight } = getComputedStyle(node);
    return Math.floor(node.clientWidth - parseFloat(paddingLeft) - parseFloat(paddingRight));
  };
  const shown = Object.entries(measured).filter(([, node]) => node?.clientWidth);
  const changed = shown.map(([name, node]) => [name, inside(node)]).filter(([name, size]) => page[name] !== size);
  // A redraw may change a height, which the observer can't report within its own callback.
  if (changed.length) requestAnimationFrame(() => page.set(Object.fromEntries(changed)));
}

let shownScreen;

/** Follows a change of the address. */
function enter() {
  // Another token belongs to another server, which may have a lab.
  if (takeToken()) delete page.replies.lab;
  const { screen } = route();
  moments.enter(screen.hasPast === true);
  const moment = screen.hasPast ? moments.current : null;
  page.at = moment?.at ?? null;
  page.span = moment?.span ?? page.span;
  if (screen !== shownScreen) forgetReplies();
  shownScreen = screen;
}

/** A screen must not show the replies of an earlier visit as the present. */
function forgetReplies() {
  calls.cancelAllBut("lab");
  for (const [name, { at }] of Object.entries(page.replies)) {
    // During a failure, the screens that share these say that they show the past.
    const isCurrent = ["members", "writes"].includes(name) && (page.failure || Date.now() - at < 2 * POLL_MS);
    if (!isCurrent && name !== "status" && name !== "lab") delete page.replies[name];
  }
}

function navigate() {
  enter();
  draw();
  document.getElementById("main").focus();
  scrollTo(0, 0);
  refresh();
}

takeToken();
await waitForToken();

addEventListener("hashchange", navigate);
addEventListener("resize", draw);
document.querySelector(".skip").onclick = (event) => {
  event.preventDefault();
  document.getElementById("main").focus();
};
document.addEventListener("visibilitychange", refresh);
// The strip moves on while there is no answer.
setInterval(() => page.failure && page.history && !document.hidden && draw(), POLL_MS);

enter();
refresh();
