// The screen Connectivity: which members reach each other.
import { h } from "./draw.js";
import { count, dated, duration, list } from "./text.js";
import { screenHead } from "./view.js";

/** Members in the matrix. Of more, only those with a fault are shown. */
const MEMBERS_MAX = 24;
/** The heading of an older answer has its time. A test dials members, so the page doesn't repeat it by itself. */
const CURRENT_MS = 10_000;

const are = (names) => (names.length === 1 ? "is" : "are");

/** The members whose round trip is too long for the test. */
const slowNames = (reach) => (reach.slow ?? []).map((member) => member.name);

/** Pairs of members that have answered, where the first does not hear the second. */
function unreachablePairs(reach) {
  const answered = new Set(reach.answers.map((answer) => answer.name));
  return reach.answers.flatMap(({ name, unreachable }) =>
    unreachable.filter((other) => answered.has(other.name)).map((other) => [name, other.name]),
  );
}

function conclusion(reach, broken) {
  const missing = reach.missing.map((member) => member.name);
  const all = reach.answers.length + missing.length + reach.down.length;
  if (broken.length) {
    const isMutual = ([a, b]) => broken.some(([c, d]) => a === d && b === c);
    const pairs = broken.filter((pair) => !isMutual(pair) || pair[0] < pair[1]);
    if (pairs.length > 1) return `${pairs.length} pairs of members can't reach each other.`;
    const [[a, b]] = pairs;
    return isMutual(pairs[0]) ? `${a} and ${b} can't reach each other.` : `${a} receives nothing from ${b}.`;
  }
  if (missing.length > 3) return `${missing.length} of ${all} members don't answer.`;
  if (missing.length) return `${list(missing)} ${missing.length === 1 ? "doesn't" : "don't"} answer.`;
  const slow = slowNames(reach);
  if (slow.length) return `A round trip to ${list(slow)} takes too long for this test.`;
  if (reach.answers.length === 1) return "There is no other member to ask.";
  // In a large overlay a member pings only some of the others.
  const isFullMesh = reach.answers.every((answer) => answer.reachable + 1 >= reach.answers.length);
  if (!isFullMesh) return "Each member reaches those that it is connected to.";
  return `${reach.down.length ? `${reach.answers.length} of ${all}` : "All"} members reach each other.`;
}

function details(reach, broken) {
  const down = reach.down.map((member) => member.name);
  const all = reach.answers.length + reach.missing.length + down.length;
  const answers = `${reach.answers.length} of ${count(all, "member")} answered`;
  const isAlone = reach.answers.length + reach.missing.length === 1;
  const line = isAlone ? [] : [`${answers} within ${duration(reach.after_ms)}.`];
  if (broken.length && reach.answers.length > 2) line.push("Other members reach them, so they are not down.");
  if (down.length > 3) line.push(`${down.length} members are offline, and were not asked.`);
  else if (down.length)
    line.push(`${list(down)} ${are(down)} offline, and ${down.length === 1 ? "was" : "were"} not asked.`);
  return line.join(" ");
}

/** The connectivity matrix: a row is the receiver, a column the sender. */
function matrix(reach, broken) {
  const [silent, down] = [reach.missing, reach.down].map((members) => new Set(members.map((member) => member.name)));
  const slow = new Set(slowNames(reach));
  const unheard = new Set(broken.map((pair) => pair.join(" ")));
  const faulty = new Set([...silent, ...down, ...broken.flat()]);
  let names = [...reach.answers, ...reach.missing, ...reach.down].map((member) => member.name);
  names = [names[0], ...names.slice(1).sort()];
  if (names.length > MEMBERS_MAX) names = names.filter((name) => faulty.has(name)).slice(0, MEMBERS_MAX);
  const cell = (a, b) => {
    if (a === b) return ["self", "", null];
    for (const name of [a, b]) {
      if (down.has(name)) return ["none", "–", `${name} was not asked`];
      if (silent.has(name)) return ["none", "–", `${name} did not answer`];
      if (slow.has(name)) return ["none", "–", `${name} is too slow for this test`];
    }
    return unheard.has(`${a} ${b}`) ? ["deaf", "no", `${a} receives nothing from ${b}`] : ["hears", "yes", `${a} receives from ${b}`];
  };
  const row = (a) => {
    const cells = names.map((b) => {
      const [kind, words, title] = cell(a, b);
      return h("td", { class: kind, title }, h("span", words));
    });
    return h("tr", h("th", { scope: "row", title: a }, a), cells);
  };
  return (
    names.length > 1 &&
    h(
      "table",
      { class: "matrix", style: { maxWidth: `${72 * (names.length + 1)}px` } },
      h("caption.off", "Each row receives from each column."),
      h(
        "thead",
        h(
          "tr",
          h("td"),
          names.map((name) => h("th", { scope: "col", title: name }, name)),
        ),
      ),
      h("tbody", names.map(row)),
    )
  );
}

export const reach = {
  reads: () => ({}),
  draw(page) {
    const known = page.ask("reach", "/v1/reach");
    const onclick = () => {
      page.call("reach", "/v1/reach");
      page.set({});
    };
    const again = h("button", { onclick }, page.isCalling("reach") ? "Asking…" : "Ask again");
    if (!known) return screenHead(page, "Asking all members…", "Each reports the members that it reaches.");
    if (known.reply.kind) return [screenHead(page, "There is no answer.", known.reply.message), h("div.row.tools", again)];
    const broken = unreachablePairs(known.reply);
    const asked = `Asked at ${dated(known.at)}. Each row receives from each column.`;
    let heading = conclusion(known.reply, broken);
    if (Date.now() - known.at > CURRENT_MS) heading = heading.replace(/\.$/, `, as of ${dated(known.at)}.`);
    return [
      screenHead(page, heading, details(known.reply, broken)),
      h("div.row.tools", again, h("span.muted", asked)),
      matrix(known.reply, broken),
    ];
  },
};
