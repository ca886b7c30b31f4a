// The daemon's history: the state of each member in each of the last 900 seconds and 1,440 minutes, as one byte. Pure.
import { duration } from "./text.js";

/** The states, from the least to the most severe. `from` is the first byte; `height` is the part of a full bar. */
const STATES = [
  { kind: "blank", from: 0x00, height: 0, words: "nothing recorded" },
  { kind: "asleep", from: 0x01, height: 0.08, words: "asleep" },
  { kind: "stopped", from: 0x10, height: 0.08, words: "stopped" },
  { kind: "indirect", from: 0x20, height: 1, words: "alive, as others say" },
  { kind: "sync", from: 0x30, height: 1, words: "in sync" },
  { kind: "behind", from: 0x31, height: 0.78, words: "behind" },
  { kind: "silent", from: 0x40, height: 0.5, words: "not answering" },
  { kind: "suspect", from: 0x50, height: 0.5, words: "suspected" },
  { kind: "unreachable", from: 0x5f, height: 0.25, words: "unreachable" },
  { kind: "down", from: 0x60, height: 0.12, words: "down" },
];
const STATE_OF = Array.from({ length: 256 }, (_, byte) => STATES.findLast((state) => byte >= state.from));

/** The state of a byte: its `kind`, `height` and `words`. */
export const stateOf = (byte) => STATE_OF[byte];

/** The state of a kind. */
export const state = (kind) => STATES.find((state) => state.kind === kind);

const NO_ROW = new Uint8Array();

const bytes = (base64) => Uint8Array.from(atob(base64), (c) => c.charCodeAt(0));

/** Bytes at equal distances in time, for several rows. What was not recorded is 0. */
class Series {
  /** `size` steps of `step` seconds that end with the last one of the reply. The observer has the row `own`. */
  constructor({ from_unix_s, rows, writes, others }, step, size, own) {
    const length = bytes(writes).length;
    const fit = (base64) => {
      const row = new Uint8Array(size);
      row.set(bytes(base64).subarray(-size), Math.max(0, size - length));
      return row;
    };
    this.step = step;
    this.size = size;
    /** The start of the last step. */
    this.end = from_unix_s + (length - 1) * step;
    this.rows = rows.map(fit);
    this.writes = fit(writes);
    this.others = fit(others);
    /** The row of the observer. */
    this.own = this.rows[own];
    const first = this.own?.findIndex((byte) => byte > 0) ?? -1;
    /** The start of the record; the observer was not running before. */
    this.since = first < 0 ? Infinity : this.from + first * step;
  }

  /** The start of the first step. */
  get from() {
    return this.end - (this.size - 1) * this.step;
  }

  /** The start of the last step before a time. */
  last(until) {
    return Math.floor((until - 1) / this.step) * this.step;
  }

  /** The index of the step that contains a time. It may be outside the series, where every row has `undefined`. */
  index(t) {
    return Math.floor((t - this.from) / this.step);
  }

  /** Adds what happened in a second. A step is the maximum of its seconds, so that a short fault remains visible. */
  add(t, column, writes, others) {
    const begin = t - (t % this.step);
    const shift = Math.min(this.size, (begin - this.end) / this.step);
    if (shift > 0) {
      for (const row of [...this.rows, this.writes, this.others]) row.copyWithin(0, shift).fill(0, -shift);
      this.end = begin;
    }
    this.since = Math.max(this.from, Math.min(this.since, begin));
    const at = this.index(t);
    this.rows.forEach((row, n) => (row[at] = Math.max(row[at], column[n] ?? 0)));
    this.writes[at] = Math.min(255, this.writes[at] + writes);
    this.others[at] = Math.max(this.others[at], others);
  }

  /** Adds what an `earlier` series has recorded. `places` has the index of its row for each row of this one. */
  keep(earlier, places) {
    const shift = this.index(earlier.from);
    // A typed array ignores an index beyond its ends.
    const raise = (row, old = NO_ROW) => old.forEach((byte, n) => (row[n + shift] = Math.max(row[n + shift], byte)));
    this.rows.forEach((row, n) => raise(row, earlier.rows[places[n]]));
    raise(this.writes, earlier.writes);
    raise(this.others, earlier.others);
    this.since = Math.max(this.from, Math.min(this.since, earlier.since));
  }
}

/** The accumulated replies of `GET /v1/timeline`. */
export class History {
  constructor(whole, me) {
    this.me = me;
    this.name = whole.name;
    this.rev = whole.rows_rev;
    this.members = whole.members;
    this.places = new Map(whole.members.map((member, n) => [member.id, n]));
    this.seconds = new Series(whole.seconds, 1, 900, this.places.get(me));
    this.minutes = new Series(whole.minutes, 60, 1440, this.places.get(me));
    // The reply has complete minutes. The present one is in its seconds.
    const { seconds, minutes } = this;
    for (let t = Math.max(seconds.since, minutes.end + 60); t <= seconds.end; t++) {
      const at = seconds.index(t);
      minutes.add(
        t,
        seconds.rows.map((row) => row[at]),
        seconds.writes[at],
        seconds.others[at],
      );
    }
  }

  /** The query for what came since, or for everything. */
  static query(history) {
    return history ? `?since_unix_s=${history.seconds.end}&rows=${history.rev}` : "";
  }

  /**
   * Adds an `earlier` history, because a daemon loses its seconds when it ends. A gap between the two means that the
   * observer did not run, which is known only if the page `hasWatched` all that time.
   */
  keep(earlier, hasWatched) {
    const isContinued = hasWatched || this.seconds.since <= earlier.seconds.end;
    const isClockSetBack = this.seconds.end < earlier.seconds.end;
    if (earlier.me !== this.me || !isContinued || isClockSetBack) return;
    // A daemon that has just started has no rows for the other members yet.
    for (const member of earlier.members)
      if (!this.places.has(member.id) && earlier.row(earlier.seconds, member.id).some(Boolean)) this.addRow(member);
    // Nor has it begun the present minute.
    this.minutes.add(this.seconds.end, [], 0, 0);
    const places = this.members.map(({ id }) => earlier.places.get(id));
    this.seconds.keep(earlier.seconds, places);
    this.minutes.keep(earlier.minutes, places);
  }

  /** Adds an empty row after those of the daemon's replies. */
  addRow(member) {
    this.places.set(member.id, this.members.length);
    this.members.push(member);
    for (const series of [this.seconds, this.minutes]) series.rows.push(new Uint8Array(series.size));
  }

  /** The history after another reply. `me` is the id of the observer. */
  static next(history, reply, me, hasWatched) {
    if (reply.members) {
      const whole = new History(reply, me);
      if (history) whole.keep(history, hasWatched);
      return whole;
    }
    const { from_unix_s, columns, writes, others } = reply.seconds;
    const [changes, worst] = [bytes(writes), bytes(others)];
    columns.forEach((column, n) => {
      for (const series of [history.seconds, history.minutes])
        series.add(from_unix_s + n, bytes(column), changes[n], worst[n]);
    });
    return history;
  }

  /** The row of a member in one of the series. Of very many members some have none. */
  row(series, id) {
    return series.rows[this.places.get(id)] ?? NO_ROW;
  }

  /** The byte of a member at a time. A minute has the worst state of its seconds, so it says nothing about one of them. */
  at(id, t, series = this.seconds) {
    return this.row(series, id)[series.index(t)] ?? 0;
  }
}

/**
 * Equal states in a row, from `from` to `until`: `{kind, t, end}`, where `end` is exclusive. A column of several steps has
 * the worst of them. Columns begin at multiples of their length, so that they do not change as time passes.
 */
export function runs(series, row, from, until, steps = 1) {
  const { step, from: first } = series;
  const long = steps * step;
  const out = [];
  for (let t = from; t < until;) {
    const end = Math.min(until, (Math.floor(t / long) + 1) * long);
    const last = (end - 1 - first) / step;
    let worst = 0;
    for (let n = Math.floor((t - first) / step); n <= last; n++) if (row[n] > worst) worst = row[n];
    const { kind } = stateOf(worst);
    if (out.at(-1)?.kind === kind) out.at(-1).end = end;
    else out.push({ kind, t, end });
    t = end;
  }
  return out;
}

const FAULTS = ["stopped", "silent", "suspect", "unreachable", "down"];
/** The only faults that the observer sees of itself: it did not run, or its machine slept. */
const OWN_FAULTS = ["blank", "asleep"];
/** A shorter lag than this many steps is a burst of writes, not a fault. */
const BEHIND_MIN = 3;
/** Faults that begin and end within as many steps of each other have one cause. */
const TOGETHER = 4;
const severity = (kind) => STATES.findIndex((state) => state.kind === kind);

/**
 * The faults of a row between two times: `{kind, t, end, isPartial}`. A suspicion followed by down is one fault, with the
 * worse of the two kinds. A fault is partial if its beginning or its end is not recorded, as after a restart of the observer.
 */
export function faults(series, row, from, until) {
  const kinds = row === series.own ? OWN_FAULTS : FAULTS;
  const out = [];
  let open = false;
  for (const run of runs(series, row, Math.max(from, series.since), until)) {
    const isFault = kinds.includes(run.kind);
    if (isFault && open) {
      const last = out.at(-1);
      last.end = run.end;
      if (severity(run.kind) > severity(last.kind)) last.kind = run.kind;
    } else if (isFault || (run.kind === "behind" && run.end - run.t >= BEHIND_MIN * series.step)) out.push(run);
    open = isFault;
  }
  const isRecorded = (t) => row === series.own || row[series.index(t)] > 0;
  for (const fault of out) {
    const hasBeginning = fault.t > Math.max(from, series.since) && isRecorded(fault.t - 1);
    fault.isPartial = !hasBeginning || (fault.end < until && !isRecorded(fault.end));
  }
  return out;
}

/** The length of a fault, as a bound unless it is known: `46 s`, `up to 2 min`, `at least 7.0 s`. Empty without a bound. */
export function lengthOf({ kind, t, end, isPartial, absence_ms }, { step }) {
  if (absence_ms != null) return duration(absence_ms);
  const words = (bound, seconds) => (seconds > 0 ? bound + duration(seconds * 1000) : "");
  if (step === 1) return words(isPartial ? "at least " : "", end - t);
  // A minute has the worst health of its seconds, so it is blank only as a whole, and faulty even for one second.
  if (OWN_FAULTS.includes(kind)) return words("at least ", end - t);
  return isPartial ? words("at least ", end - t - 2 * step) : words("up to ", end - t);
}

/**
 * The faults of all members, newest first, those with one cause as one: `{names, kind, t, end, isPartial, open, absence_ms}`.
 * A lasting absence has its length from `members`, because the series may not reach back to its beginning.
 */
export function outages(history, series, from, until, members = []) {
  const out = [];
  const near = (a, b) => Math.abs(a - b) < TOGETHER * series.step;
  history.members.forEach(({ id, name }, n) => {
    for (const { kind, t: first, end, isPartial } of faults(series, series.rows[n], from, until)) {
      const open = end >= until;
      const isAbsent = open && ["down", "unreachable", "stopped"].includes(kind);
      const absence_ms = isAbsent ? members.find((member) => member.id === id)?.absence_ms : null;
      const t = absence_ms == null ? first : Math.floor((Date.now() - absence_ms) / 1000);
      const same = out.find((o) => o.kind === kind && o.open === open && near(o.t, t) && near(o.end, end));
      if (same?.isPartial === isPartial || same?.absence_ms != null) same.names.push(name);
      else out.push({ names: [name], kind, t, end, isPartial, open, absence_ms });
    }
  });
  for (const { names } of out) names.sort();
  return out.sort((a, b) => b.t - a.t);
}
