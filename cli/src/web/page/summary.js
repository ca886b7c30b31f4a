// The summary: one sentence on what matters most, and a line on the rest. `chinwag top` has the same sentences, and
// summaries.json has a view and its sentences for every case; the tests of both run it. Pure.
import { stateOf } from "./history.js";
import { count, list, size, thousands } from "./text.js";

/** Names in a sentence; more are counted instead. */
const NAMES_MAX = 3;
/** Kinds of problems that keep the daemon from writing to its disk. */
const DISK_PROBLEMS = ["storage", "space", "disk"];
/** The daemon stops counting conflicts at this number. */
const CONFLICTS_COUNTED_MAX = 1000;

const PRESENT = { is: "is", are: "are", has: "has", agree: "agree", can: "can", cannot: "can't" };
const PAST = { is: "was", are: "were", has: "had", agree: "agreed", can: "could", cannot: "couldn't" };

/**
 * The summary of a view: `{heading, line, agreed}`. Commands are between backticks. The view has the `name` of the
 * observer, its `members` (`{name, self, health, behind, down_in_ms}`), and as far as they apply `failure` ("daemon", "web"
 * or "token"), `at` (the time as text, unless it is live), `problems`, `no_overlay`, `transfer`, `keys`, `conflicts`,
 * `no_room`, `receiving`, `only_here`, `unreplicated_files` and `mail`.
 */
export function summarize(view) {
  if (view.failure) return fetchError(view);
  return view.at ? past(view) : withAttention(present(view), view);
}

const result = (heading, line = "", agreed = false) => ({ heading, line, agreed });

function fetchError({ name, failure, at }) {
  if (failure === "web") return result("Connection lost.", "Run `chinwag web` again.");
  if (failure === "token")
    return result(
      "This page needs its link.",
      "Copy the whole address that `chinwag web` printed, including the part after #.",
    );
  const asOf = at ? `This is as of ${at}. ` : "";
  return result(`${name} does not answer.`, `${asOf}The daemon has stopped or hangs. \`chinwag doctor\` says more.`);
}

function present(view) {
  const { name, transfer } = view;
  const problems = (view.problems ?? []).map((problem) => problem.kind);
  if (view.no_overlay)
    return result(`${name} belongs to no overlay yet.`, "Type `chinwag init NAME`, or `chinwag join INVITE`.");
  let members = problems.includes("offline")
    ? result(`${name} is cut off.`, "The system has no route to any member.")
    : new MembersByHealth(view, PRESENT).summary();
  // While all agree, such writes are merely on their way.
  if (view.only_here && !members.agreed) {
    const writes = count(view.only_here, "write");
    members.line = `${members.line} ${writes} may be only on this machine.`.trimStart();
  }
  if (view.mail && !members.agreed) members.line = `${members.line} Mail: ${view.mail}.`.trimStart();
  const files = [view.unreplicated_files && unreplicated(view.unreplicated_files), view.receiving?.length && receiving(view.receiving)];
  for (const line of files.filter(Boolean))
    members = members.agreed ? result("The keys agree.", line) : result(members.heading, `${members.line} ${line}`.trimStart());
  let first;
  if (problems.some((kind) => DISK_PROBLEMS.includes(kind)))
    first = result(`${name} can't write to its disk.`, "Reads still work. `chinwag doctor` says more.");
  else if (transfer) {
    const of = transfer.of == null ? "" : ` of ${thousands(transfer.of)}`;
    first = result(`${name} is catching up.`, `${thousands(transfer.cells)}${of} values received from ${transfer.from}.`);
  } else return members;
  return members.agreed ? first : result(first.heading, `${first.line} ${members.heading}`);
}

/** Adds what `chinwag status` marks as needing attention. */
function withAttention(summary, { name, conflicts, no_room = {}, problems = [] }) {
  const add = (heading, line) => (summary = result(`${summary.heading} ${heading}`, `${summary.line} ${line}`.trim()));
  if (conflicts) {
    const keys = `${conflicts >= CONFLICTS_COUNTED_MAX ? "At least " : ""}${count(conflicts, "key")}`;
    add(`${keys} ${conflicts === 1 ? "is" : "are"} in conflict.`, "See `chinwag keys --conflicts`.");
  }
  // These two reasons are the user's own choice.
  const full = Object.keys(no_room).filter((member) => !["metered", "stores_nothing"].includes(no_room[member]));
  if (full.length) {
    const members = full.length > NAMES_MAX ? `${full.length} members` : list(full);
    add(`${members} can't store more files.`, "`chinwag status` says why.");
  }
  // The rest of the summary describes these kinds.
  const others = problems.filter(({ kind }) => !["offline", "silent", ...DISK_PROBLEMS].includes(kind));
  if (others.length) {
    const line = `Problem: ${others[0].message}. \`chinwag doctor\` says more.`;
    add(`${name} reports ${count(others.length, "problem")}.`, line);
  }
  return summary;
}

/** The files that aren't known to have a second copy. */
function unreplicated({ count: all, names }) {
  const more = all > names.length ? [`${thousands(all - names.length)} more`] : [];
  return `${count(all, "file")} ${all === 1 ? "is" : "are"} not known to have a second copy: ${list([...names, ...more])}.`;
}

/** The progress of the first member that is receiving a file. */
function receiving([{ member, file, bytes, of_bytes }, ...others]) {
  const more = others.length ? `; chunks are on their way to ${count(others.length, "other")} too` : "";
  return `${member} is receiving ${file}: ${size(bytes)} of ${size(of_bytes)}${more}.`;
}

function past(view) {
  const observer = view.members.find((member) => member.self);
  if (!observer?.health) return result("No record of this moment.", `${view.name} was not running, or has restarted since.`);
  if (stateOf(observer.health).kind === "asleep") return result(`At ${view.at} ${view.name} was asleep.`);
  const { heading, line, agreed } = new MembersByHealth(view, PAST).summary();
  return result(`At ${view.at} ${heading}`, line, agreed);
}

/** The members of a view, grouped by health. */
class MembersByHealth {
  constructor(view, tense) {
    // The observer runs, since it answers.
    const kindOf = ({ health, self }) => stateOf(health || (self ? 0x30 : 0)).kind;
    const of = (...kinds) => view.members.filter((member) => kinds.includes(kindOf(member)));
    Object.assign(this, { view, tense, down: of("down"), suspect: of("suspect"), silent: of("silent") });
    Object.assign(this, { behind: of("behind"), stopped: of("stopped"), agreed: of("sync", "indirect").length });
    this.unreachable = of("unreachable");
    this.offline = this.down.length + this.unreachable.length + this.stopped.length;
    this.all = this.agreed + this.offline + this.suspect.length + this.silent.length + this.behind.length;
  }

  summary() {
    if (this.all <= 1) return this.alone();
    if (this.offline + this.suspect.length) return this.missing();
    if (this.silent.length) return this.unheard();
    return this.behind.length ? this.differing() : this.agreeing();
  }

  alone() {
    const { tense, view } = this;
    const line = tense === PAST ? "" : "Type `chinwag invite` here, and what it prints on the other machine.";
    return result(`${view.name} ${tense.is} the only member.`, line, true);
  }

  /** Members are offline or suspected. */
  missing() {
    const { down, unreachable, stopped, suspect, silent, agreed, offline, all, tense } = this;
    const parts = unreachable.length ? [this.cannotReach(unreachable)] : [];
    for (const [state, members] of Object.entries({ down, stopped, suspected: suspect })) {
      // The first part has the total.
      const names = parts.length && members.length > NAMES_MAX ? members.length : this.names(members);
      if (members.length) parts.push(`${names} ${this.are(members)} ${state}`);
    }
    const line = [];
    if (unreachable.length) {
      const they = unreachable.length === 1 ? unreachable[0].name : "they";
      line.push(`No other member ${tense.has} confirmed that ${they} ${this.are(unreachable)} down.`);
    }
    if (agreed > 1) {
      const isRest = agreed + offline + suspect.length === all;
      line.push(`${isRest ? `The other ${agreed}` : `${agreed} of ${all} members`} ${tense.agree}.`);
    } else if (offline && !unreachable.length) line.push(`${all - offline} of ${all} online.`);
    if (silent.length) line.push(this.cannotHear());
    line.push(...this.details());
    const heading = `${parts.join(", and ")}.`;
    const absent = [...down, ...unreachable, ...stopped];
    const isAllElsewhere = !this.view.only_here && !this.view.unreplicated_files;
    if (agreed + offline === all && isAllElsewhere && absent.every((member) => member.behind === 0)) {
      const known = `Every known write has reached ${all === 2 ? "both" : `all ${all}`} members.`;
      return result(`${heading} ${known}`, [...line, `${this.names(absent)} may have written since.`].join(" "));
    }
    return result(heading, [...line, ...this.unconfirmed(absent)].join(" "));
  }

  /** `bob is not known to have 2 writes.`, if that holds of any of these offline members. */
  unconfirmed(absent) {
    const members = absent.filter((member) => member.behind > 0);
    if (!members.length) return [];
    const most = Math.max(...members.map((member) => member.behind));
    const bound = members.every((member) => member.behind === most) ? "" : "up to ";
    return [`${this.names(members)} ${this.are(members)} not known to have ${bound}${count(most, "write")}.`];
  }

  /** Members are silent, and alive by the member list. */
  unheard() {
    const { silent, tense } = this;
    const line = [];
    // Without another member that answers, their silence proves nothing.
    if (this.agreed + this.behind.length > 1)
      line.push(`Other members ${tense.can}, so ${silent.length === 1 ? "it" : "they"} ${this.are(silent)} not down.`);
    return result(this.cannotHear(), [...line, ...this.details()].join(" "));
  }

  /** All members answer, and some lack writes. */
  differing() {
    const details = this.details();
    // One member alone isn't reported as agreeing.
    if (this.agreed <= 1) return result(details[0], details.slice(1).join(" "));
    return result(`${this.agreed} of ${this.all} members ${this.tense.agree}.`, details.join(" "));
  }

  agreeing() {
    const { keys } = this.view;
    let line = "";
    if (keys === 0) line = "They hold no keys yet.";
    else if (keys != null) line = `They hold the same ${keys === 1 ? "key" : count(keys, "key")}.`;
    return result(`${this.tense === PAST ? "all" : "All"} ${this.all} members ${this.tense.agree}.`, line, true);
  }

  cannotHear() {
    return `${this.cannotReach(this.silent)}.`;
  }

  cannotReach(members) {
    return `${this.view.name} ${this.tense.cannot} reach ${this.names(members)}`;
  }

  /** A sentence for each member that is behind or will be declared down, or one for many. */
  details() {
    const { behind, suspect, tense } = this;
    if (behind.length + suspect.length > NAMES_MAX)
      return behind.length ? [`${this.names(behind)} ${this.are(behind)} behind.`] : [];
    return [...behind, ...suspect].flatMap((member) => {
      const parts = [];
      if (member.behind) parts.push(`${tense.is} behind by ${count(member.behind, "write")}`);
      else if (behind.includes(member)) parts.push(`${tense.is} behind`);
      if (member.down_in_ms != null)
        parts.push(`will be declared down in ${Math.ceil(member.down_in_ms / 1000)} s unless it answers`);
      return parts.length ? [`${member.name} ${parts.join(", and ")}.`] : [];
    });
  }

  are(members) {
    return members.length === 1 ? this.tense.is : this.tense.are;
  }

  /** `attic, pi and vps`, or `5 of 120 members`. */
  names(members) {
    if (members.length > NAMES_MAX) return `${members.length} of ${this.all} members`;
    return list(members.map((member) => member.name));
  }
}
