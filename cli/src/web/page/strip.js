// The strip: members are rows, time is columns. Height shows how well a member does, colour shows why.
import { h, isolated } from "./draw.js";
import { faults, lengthOf, runs, state, stateOf } from "./history.js";
import { clock, count, duration, minute, utc } from "./text.js";

/** Height of a bar, and of the writes. */
const [BAR, WRITES] = [26, 18];
/** Seconds in the part that shows the last minute. */
const RECENT_S = 60;
/** Up to so many members keep their places. Of more, only those with a fault have a row of their own. */
const ROWS_MAX = 24;
/** Steps that a column may have. It is at least two pixels wide. */
const STEPS = [1, 2, 3, 5, 6, 10, 15, 30, 60];
const LEGEND = ["sync", "indirect", "behind", "silent", "suspect", "unreachable", "down", "stopped", "asleep", "blank"];

/** The spans of the strip: their lengths in seconds, and the distances that times may have on their axis. */
const SPANS = {
  seconds: { longs: [120, 300, 900], marks: [60, 180, 300], words: "15 minutes" },
  minutes: { longs: [3600, 21600, 86400], marks: [600, 3600, 10800, 21600, 43200], words: "24 hours" },
};

/** The strip's time range: a series of the history, `from` one time `until` another, which is exclusive. */
export function frame({ history, span, until }) {
  const series = history[span];
  // A daemon that has just started has little to show.
  const long = SPANS[span].longs.find((long) => until - long <= series.since) ?? SPANS[span].longs.at(-1);
  return { series, from: until - long, until };
}

const columnSteps = (series, long, width) =>
  STEPS.find((steps) => (long / series.step / steps) * 2 <= width) ?? STEPS.at(-1);

/** The position of a time in whole pixels of the screen, so that edges are sharp. */
function scale(from, long, width) {
  const ratio = devicePixelRatio;
  return (t) => Math.round(((t - from) / long) * width * ratio) / ratio;
}

/** The bars of a row. `kinds` collects what they show. */
export function bars({ series, row, from, until, width, height = BAR, at, label, kinds }) {
  const x = scale(from, until - from, width);
  const paths = {};
  const box = (name, run, top, bottom) =>
    (paths[name] = `${paths[name] ?? ""}M${x(run.t)} ${top}H${x(run.end)}V${bottom}H${x(run.t)}z`);
  for (const run of runs(series, row, from, until, columnSteps(series, until - from, width))) {
    kinds?.add(run.kind);
    const top = height - Math.max(run.kind === "blank" ? 1 : 2, Math.round(state(run.kind).height * height));
    box(run.kind, run, top, height);
    if (run.kind === "sync") box("edge", run, top, top + 2);
  }
  const shapes = Object.entries(paths).map(([kind, d]) => h("path", { class: `s-${kind}`, d }));
  const isSeen = at != null && at >= from && at < until;
  return h(
    "svg",
    { height, ...(label ? { role: "img", "aria-label": label } : { "aria-hidden": "true" }) },
    shapes,
    isSeen && h("path.s-at", { d: `M${x(at)} -5h1V${height + 5}h-1z` }),
  );
}

/** The number of writes in each column, on a logarithmic scale. */
function writes({ series, from, until, width }) {
  const x = scale(from, until - from, width);
  const long = columnSteps(series, until - from, width) * series.step;
  let d = "";
  for (let t = Math.floor(from / long) * long; t < until; t += long) {
    let sum = 0;
    for (let s = t; s < t + long; s += series.step) sum += series.writes[series.index(s)] ?? 0;
    if (!sum) continue;
    const tall = Math.min(WRITES, 3 + 3 * Math.log2(sum)).toFixed(1);
    const begin = x(Math.max(t, from));
    d += `M${begin} ${WRITES}v-${tall}H${Math.max(begin + 1, x(t + long) - 1)}V${WRITES}z`;
  }
  return h("svg", { height: WRITES, "aria-hidden": "true" }, h("path.s-writes", { d }));
}

/** The faults of a row in words, for a screen reader. */
export function faultsAsText({ series, from, until }, name, row) {
  const all = faults(series, row, from, until);
  const words = all.slice(-4).map((fault) => {
    const length = lengthOf(fault, series);
    return `${state(fault.kind).words} at ${clock(fault.t * 1000)}${length && ` for ${length}`}`;
  });
  const more = all.length > 4 ? `, and ${count(all.length - 4, "earlier fault")}` : "";
  return `${name}: ${words.reverse().join("; ") || "no faults"}${more}`;
}

function stateWords({ health, behind, down_in_ms }) {
  const { kind, words } = stateOf(health);
  if (kind === "behind" && behind) return `behind by ${count(behind, "write")}`;
  if (kind === "suspect" && down_in_ms != null) return `suspected, down in ${Math.ceil(down_in_ms / 1000)} s`;
  return words;
}

const measured = (ms, row) => (ms == null ? h("span.muted", row.self ? "" : "–") : duration(ms));

/** The time of a past moment, which in the series of minutes is a whole minute. */
const stepTime = (page, t) => (page.at != null && page.span === "minutes" ? minute : clock)(t * 1000);

/** The slider with its times. It moves the whole page. */
export function axis(page, width, heading) {
  const { from, until, series } = frame(page);
  const { marks } = SPANS[page.span];
  const x = (t) => ((t - from) / (until - from)) * width;
  const every = marks.find((distance) => x(from + distance) >= 84) ?? marks.at(-1);
  const zone = new Date(until * 1000).getTimezoneOffset() * 60;
  const place = Math.min(width - 30, Math.max(30, x(page.at ?? until)));
  const times = [];
  for (let t = Math.ceil((from - zone) / every) * every + zone; t < until; t += every) {
    const isFree = page.at == null ? width - x(t) > 60 : Math.abs(x(t) - place) > 56;
    if (isFree && x(t) > 17 && x(t) < width - 17)
      times.push(h("span", { style: { left: `${x(t)}px` }, title: utc(t * 1000) }, minute(t * 1000)));
  }
  const last = series.last(until);
  return h(
    "div.axis",
    times,
    page.at == null ? h("span.end", "now") : h("span.at", { style: { left: `${place}px` } }, stepTime(page, page.at)),
    h("input", {
      key: "slider",
      type: "range",
      min: Math.ceil(from / series.step) * series.step,
      max: last,
      step: series.step,
      value: page.at ?? last,
      "aria-label": "Moment",
      "aria-valuetext": page.at == null ? "now" : heading,
      oninput: (event) => page.show(+event.target.value),
    }),
  );
}

/** The button that leaves a past moment. It disappears with that, so it passes the focus to the slider. */
export function backToNow(page) {
  const onclick = () => {
    page.show(null);
    document.querySelector(".axis input").focus();
  };
  return page.at != null && h("button.plain", { onclick }, "Back to now");
}

/** Rows that are drawn, and how many are not. The worst come first if not all fit. */
function choose(page, rows, { series, from, until }) {
  if (rows.length <= ROWS_MAX) return [rows, 0];
  const isHealthy = (row) => {
    const bytes = page.history.row(series, row.id);
    return !row.self && !faults(series, bytes, from, until).length && row.health < 0x40 && row.health !== 0x10;
  };
  const shown = rows.filter((row) => !isHealthy(row)).sort((a, b) => (b.self ?? 0) - (a.self ?? 0) || b.health - a.health);
  return [shown, rows.length - shown.length];
}

/** The columns after a member's state, unless the screen has its own. */
const MEASUREMENTS = {
  headings: [
    ["th.n", "Seen"],
    ["th.n.rtt", "Round trip"],
  ],
  cells: (member) => [
    h("td.n", measured(member.heard_ms, member)),
    h("td.n.rtt", measured(member.health < 0x50 ? member.rtt_ms : null, member)),
  ],
};

/**
 * The table of members. `heading` is the summary. `headings` and `cells(member)` are the columns after the state. If there
 * are `sides`, all their members are shown in that order, with a cut between two sides.
 */
export function strip(page, members, heading, { headings, cells, sides } = MEASUREMENTS) {
  const span = { ...frame(page), width: page.width };
  const recent = { series: page.history.seconds, from: page.until - RECENT_S, until: page.until, width: page.last };
  const [shown, hidden] = sides ? [members, 0] : choose(page, members, span);
  const kinds = new Set();
  const cut = h("tr.cut", { key: "cut" }, h("td", { colspan: 4 + headings.length }, h("p", "Cut: no message crosses")));
  const rows = (sides ?? [shown]).map((side, n) => [
    n > 0 && cut,
    side.map((member) => row(page, member, span, recent, kinds, cells)),
  ]);
  return h(
    "section.strip",
    { "aria-label": "Members over time" },
    h(
      "table",
      header(page, span, headings),
      h("tbody", rows, hidden > 0 && rest(page, hidden, span, kinds)),
      footer(page, span, recent, heading, 1 + headings.length),
    ),
    legend(kinds),
  );
}

function header(page, span, headings) {
  const column = (type, ...words) => h(type, { scope: "col" }, words);
  return h(
    "thead",
    h(
      "tr",
      column("th", "Member"),
      column("th.time", spans(page, span)),
      column("th.last", "Last minute"),
      column("th.state", page.asOf ? `At ${stepTime(page, page.asOf)}` : "Now"),
      headings.map((each) => column(...each)),
    ),
  );
}

function row(page, member, span, recent, kinds, cells) {
  const { history, at } = page;
  const [long, short] = [history.row(span.series, member.id), history.row(recent.series, member.id)];
  const seek =
    ({ series, from, until }) =>
    (event) => {
      const box = event.currentTarget.querySelector("svg").getBoundingClientRect();
      // The words are about the series that was clicked.
      if (series === history.seconds) page.span = "seconds";
      page.show(from + Math.floor(((event.clientX - box.left) / box.width) * (until - from)));
    };
  const link = { href: `#/member/${encodeURIComponent(member.name)}` };
  return h(
    "tr",
    { key: member.id },
    h("th", { scope: "row" }, h("a", link, isolated(member.name), member.self && h("span.here", "here"))),
    h(
      "td.time",
      { onclick: seek(span) },
      bars({ ...span, row: long, at, kinds, label: faultsAsText(span, member.name, long) }),
    ),
    h("td.last", { onclick: seek(recent) }, bars({ ...recent, row: short, at, kinds })),
    h("td", { class: `state is-${stateOf(member.health).kind}` }, stateWords(member)),
    cells(member),
  );
}

function footer(page, span, recent, heading, colspan) {
  return h(
    "tfoot",
    h(
      "tr",
      h("th", { scope: "row" }, "Writes"),
      h("td.time", writes(span)),
      h("td.last", writes(recent)),
      h("td", { colspan }),
    ),
    h(
      "tr",
      h("td"),
      h("td.time", axis(page, page.width, heading)),
      h("td.last", h("div.axis", { "aria-hidden": "true" }, h("span.start", "60 s ago"), h("span.end", "now"))),
      h("td.return", { colspan }, backToNow(page)),
    ),
  );
}

/** The heading of the time column, with a way to the other span if it has more. */
function spans(page, { series, from }) {
  const { name, seconds, minutes } = page.history;
  const [other, hasMore] = series === seconds ? ["minutes", minutes.since < seconds.since - 60] : ["seconds", true];
  const isWhole = series.since <= from + series.step || series.since === Infinity;
  const started = series === seconds && h("span.wordy", `, when ${name} started`);
  return [
    isWhole ? `Last ${SPANS[page.span].words}` : [`Since ${minute(series.since * 1000)}`, started],
    hasMore && h("button.plain", { onclick: () => page.set({ span: other, at: null }) }, SPANS[other].words),
  ];
}

/** One row for all members that have none. */
function rest(page, hidden, span, kinds) {
  // Of very many members the daemon records only the worst state.
  const isRecorded = page.reply("members").members.length <= page.history.members.length;
  return h(
    "tr",
    h("th", { scope: "row" }, count(hidden, "other")),
    isRecorded
      ? h("td.time.muted", { colspan: 5 }, "no faults")
      : h("td.time", { colspan: 5 }, bars({ ...span, row: span.series.others, kinds })),
  );
}

function legend(kinds) {
  const [width, height] = [10, 14];
  const mark = (kind) => {
    const top = height - Math.max(kind === "blank" ? 1 : 2, state(kind).height * height);
    return h(
      "svg",
      { "aria-hidden": "true" },
      h("path", { class: `s-${kind}`, d: `M0 ${top}H${width}V${height}H0z` }),
      kind === "sync" && h("path.s-edge", { d: `M0 0H${width}V2H0z` }),
    );
  };
  const shown = LEGEND.filter((kind) => kinds.has(kind));
  return h(
    "div.legend",
    shown.map((kind) => h("span", mark(kind), state(kind).words)),
  );
}
