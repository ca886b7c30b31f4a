// The members at the shown moment, and their summary.
import { h, head } from "./draw.js";
import { stateOf } from "./history.js";
import { count, dated, list, minute } from "./text.js";
import { summarize } from "./summary.js";

/** Members in a sentence. */
const NAMES_MAX = 3;
const FIRST_STEP = "Type `chinwag init NAME`, or `chinwag join INVITE`.";

export const names = (all) => (all.length > NAMES_MAX ? count(all.length, "member") : list(all));

/** The health of a member now: its state by the member list, which is newer, with the detail of the last complete second. */
export function healthNow(member, recorded) {
  if (member.state === "connecting") return 0x00;
  const byState = { stopped: 0x10, suspect: 0x50, down: member.unverified ? 0x5f : 0x60 }[member.state];
  const isDetail = byState ? stateOf(recorded).kind === stateOf(byState).kind : recorded >= 0x20 && recorded < 0x50;
  // The history needs some seconds to show this, and until then all would seem to agree.
  if (member.self && member.behind && stateOf(recorded).kind !== "behind") return 0x31;
  if (isDetail) return recorded;
  return byState ?? (member.self || member.heard_ms != null ? 0x30 : 0x20);
}

/** The members at a past moment, by the record that the bars show. That includes those that have gone since. */
function pastMembers({ history, span, at }, members) {
  const healthOf = (id) => history.at(id, at, history[span]);
  const listed = new Set(members.map(({ id }) => id));
  const former = history.members.filter(({ id }) => !listed.has(id) && healthOf(id));
  return [...members, ...former].map(({ id, name, self }) => ({ id, name, self, health: healthOf(id) }));
}

/** A past moment as text. In the series of minutes it is a whole minute. */
export const momentText = (page, t) => (page.at != null && page.span === "minutes" ? dated(t * 1000, minute) : dated(t * 1000));

/** All members at the shown moment, this daemon first. */
function membersAt(page, members) {
  const { history, at } = page;
  if (at != null) return pastMembers(page, members);
  return members.map((member) => {
    const { id, name, self, behind, down_in_ms, rtt_ms, last_seen_unix_ms } = member;
    const health = healthNow(member, history.at(id, history.seconds.end));
    // An absence counts from the last sighting, as in `chinwag members`. That outlasts a restart of the daemon.
    const unseen_ms = last_seen_unix_ms == null ? null : Math.max(0, Date.now() - last_seen_unix_ms);
    const heard_ms = unseen_ms ?? member.heard_ms;
    return { id, name, self, health, behind, down_in_ms, heard_ms, rtt_ms, absence_ms: unseen_ms ?? member.offline_ms };
  });
}

/** The input of the summary. */
function viewOf(page, members) {
  const [status, reply] = [page.reply("status"), page.reply("members")];
  return {
    name: status.name,
    failure: page.at == null ? page.failure : null,
    at: page.asOf && momentText(page, page.asOf),
    problems: [...(status.problems ?? []), ...(reply?.problems ?? [])],
    conflicts: status.conflicts,
    no_room: status.no_room,
    no_overlay: !status.overlay,
    transfer: status.transfer,
    keys: page.at == null ? status.keys : null,
    receiving: status.receiving,
    only_here: status.only_here,
    unreplicated_files: status.unreplicated_files,
    mail: status.mail?.messages[0],
    members,
  };
}

/** A command for the daemon that the page asks. In a lab it names that daemon. */
export const command = (page, words) =>
  `chinwag ${page.reply("lab") && page.history ? `-n ${page.history.name} ` : ""}${words}`;

/** A sentence that suggests a command, which needs an overlay. */
export const suggestion = (page, words) =>
  page.reply("status").overlay ? `Type \`${command(page, words)}\`.` : FIRST_STEP;

/** The line for an error of the daemon, with the first step if it has no overlay. */
export const reason = (page, { message }) => (page.reply("status").overlay ? message : `The daemon belongs to no overlay. ${FIRST_STEP}`);

/** The summary, with commands that fit a lab. */
function summaryFor(page, view) {
  const summary = summarize(view);
  if (view.failure === "web" && page.reply("lab"))
    return { ...summary, line: "The lab has ended. `chinwag lab 5 --web` starts another one." };
  return { ...summary, line: summary.line.replace(/chinwag (doctor|keys|status)/g, (_, word) => command(page, word)) };
}

/** The members and their summary. Null before the first reply. */
export function overview(page) {
  const reply = page.reply("members");
  if (!page.history || !reply || !page.reply("status")) return null;
  const members = membersAt(page, reply.members);
  return { members, ...summaryFor(page, viewOf(page, members)) };
}

/** The heading of a screen that is not about all members. While there is no answer, that is the heading. */
export function screenHead(page, heading, line, back) {
  if (!page.failure || page.at != null) return head(heading, line, back);
  const lost = summaryFor(page, viewOf(page, []));
  return head(lost.heading, lost.line, back);
}

/** The page before the first answer. */
export function opening(page) {
  if (!page.failure) return h("p.wait", "Asking the daemon…");
  if (page.reason)
    return head(
      "This page does not fit the daemon.",
      `It answers: ${page.reason}. If the daemon is older than this program, type \`chinwag restart\`.`,
    );
  const { heading, line } = summaryFor(page, {
    name: page.reply("status")?.name ?? page.observer ?? "The daemon",
    failure: page.failure,
  });
  return head(heading, line);
}
