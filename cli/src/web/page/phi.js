// The chart of a member's φ over the last minute, with the thresholds for a suspicion and for a verdict.
import { h } from "./draw.js";

const WINDOW_MS = 60_000;
/** The daemon takes a sample each second, so it did not run during a longer gap than this. */
const GAP_MS = 2500;
const HEIGHT = 144;
/** The top of the chart, as a multiple of the verdict's threshold. A higher φ is drawn there. */
const HEADROOM = 1.2;
const SHADED_STATES = ["suspect", "down", "stopped"];

/** Positions in time are percentages, so that the chart needs no measured width. */
const percent = (ms) => `${((100 * ms) / WINDOW_MS).toFixed(2)}%`;
const x = (age_ms) => percent(WINDOW_MS - age_ms);

/** Each sample with the next one, or with the present, unless there is a gap between them. */
function intervals(samples) {
  const all = samples.map((from, n) => ({ from, to: samples[n + 1] ?? { age_ms: 0 } }));
  return all.filter(({ from, to }) => from.age_ms - to.age_ms <= GAP_MS);
}

/** A band for each period in which the member was not alive. */
function bands(samples) {
  const periods = [];
  for (const { from, to } of intervals(samples)) {
    const last = periods.at(-1);
    if (last?.state === from.state && last.end === from.age_ms) last.end = to.age_ms;
    else periods.push({ state: from.state, start: from.age_ms, end: to.age_ms });
  }
  const band = ({ state, start, end }) =>
    h(`rect.band.s-${state}`, { x: x(start), width: percent(start - end), height: HEIGHT });
  return periods.filter(({ state }) => SHADED_STATES.includes(state)).map(band);
}

function curve(samples, y) {
  const isMeasured = ({ from, to }) => from.phi != null && to.phi != null;
  const line = ({ from, to }) => h("line.curve", { x1: x(from.age_ms), y1: y(from.phi), x2: x(to.age_ms), y2: y(to.phi) });
  const dot = ({ age_ms, phi }) => h("circle.sample", { cx: x(age_ms), cy: y(phi), r: 2.5 });
  return [intervals(samples).filter(isMeasured).map(line), samples.filter(({ phi }) => phi > 0).map(dot)];
}

/** The chart in a sentence. */
function summary(observer, member, samples) {
  const measured = samples.filter(({ phi }) => phi != null);
  if (!measured.length) {
    if (!["alive", "suspect"].includes(member.state)) return `${observer} has not measured φ in the last minute.`;
    if (member.phi != null) return `${observer} has just begun to measure φ.`;
    return `${observer} measures no φ, because other members ping ${member.name}.`;
  }
  const peak = measured.reduce((highest, sample) => (sample.phi >= highest.phi ? sample : highest));
  if (peak.phi < 0.05) return `φ was 0 whenever ${observer} measured it. It rises while pings go unanswered.`;
  return `The highest φ that ${observer} measured was ${peak.phi.toFixed(1)}, ${Math.round(peak.age_ms / 1000)} s ago.`;
}

/** The chart for a reply of `/v1/explain` from the member `observer`. */
export function phiChart(observer, { member, phi_suspect, phi_down, phi_samples = [], evidence }) {
  const samples = phi_samples.filter(({ age_ms }) => age_ms <= WINDOW_MS);
  const y = (phi) => (HEIGHT * Math.max(0, 1 - phi / (phi_down * HEADROOM))).toFixed(1);
  const rule = (kind, phi) => h(`line.rule.${kind}`, { x2: "100%", y1: y(phi), y2: y(phi) });
  const threshold = (state, phi, words) => [
    rule(state, phi),
    h(`text.is-${state}`, { x: "100%", dx: 8, y: y(phi), dy: 4 }, `φ ${phi}: ${words}`),
  ];
  const tick = (age_ms, anchor, words) => h("text", { x: x(age_ms), y: HEIGHT + 20, "text-anchor": anchor }, words);
  // The curve ends below the threshold if another member reaches the verdict first.
  const verdicts = evidence.filter(
    ({ what, state, by, first_ms }) => what === "accused" && state === "down" && by !== observer && first_ms <= WINDOW_MS,
  );
  return h(
    "figure.chart",
    h(
      "svg",
      { role: "img", "aria-label": `φ over the last minute: suspected at ${phi_suspect}, down at ${phi_down}`, height: HEIGHT + 24 },
      bands(samples),
      rule("zero", 0),
      threshold("suspect", phi_suspect, "suspected"),
      threshold("down", phi_down, "down"),
      tick(WINDOW_MS, "start", "60 s ago"),
      tick(WINDOW_MS / 2, "middle", "30 s"),
      tick(0, "end", "now"),
      curve(samples, y),
      verdicts.map(({ first_ms, phi }) => h("circle.verdict", { cx: x(first_ms), cy: y(phi), r: 4 })),
    ),
    h(
      "figcaption.muted.note",
      summary(observer, member, samples),
      verdicts.length > 0 && " A ring marks the verdict of another member.",
    ),
  );
}
