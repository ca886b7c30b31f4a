// Nodes without a framework. `h` makes them from text, never from markup, and `morph` changes the page to match them, so
// that focus, selection and the slider under a finger survive an update.
import { clock, dated, utc } from "./text.js";

const SVG = "http://www.w3.org/2000/svg";
const DRAWN = new Set(["svg", "path", "rect", "line", "circle", "text"]);
/** A small screen shows tables as blocks, and some browsers then no longer announce them as tables. */
const ROLES = {
  table: "table",
  thead: "rowgroup",
  tbody: "rowgroup",
  tfoot: "rowgroup",
  tr: "row",
  td: "cell",
};
const HANDLERS = ["onclick", "oninput", "onchange", "onsubmit"];

/**
 * A node: `h("td.time", { title }, "now")`. Attributes may be left out. Those that are functions, and `key`, which
 * identifies a node among its siblings, become properties. Children that are null or false are skipped.
 */
export function h(type, ...children) {
  const [tag, ...classes] = type.split(".");
  const attributes = children[0]?.constructor === Object ? children.shift() : {};
  const node = DRAWN.has(tag) ? document.createElementNS(SVG, tag) : document.createElement(tag);
  const role = tag === "th" ? `${attributes.scope === "row" ? "row" : "column"}header` : ROLES[tag];
  if (role) node.setAttribute("role", role);
  if (classes.length) node.setAttribute("class", classes.join(" "));
  for (const [name, value] of Object.entries(attributes)) {
    // The policy forbids a style attribute, and permits the same through the object model.
    if (name === "style") Object.assign(node.style, value);
    else if (name === "key" || typeof value === "function") node[name] = value;
    else if (value != null && value !== false) node.setAttribute(name, value === true ? "" : value);
  }
  node.append(...children.flat(Infinity).filter((child) => child != null && child !== false));
  return node;
}

/** Changes a node of the page to match a new one. */
export function morph(old, next) {
  if (old.nodeType !== next.nodeType || old.nodeName !== next.nodeName) return old.replaceWith(next);
  if (old.nodeType === Node.TEXT_NODE) {
    if (old.data !== next.data) old.data = next.data;
    return;
  }
  for (const name of old.getAttributeNames())
    if (name !== "style" && !next.hasAttribute(name)) old.removeAttribute(name);
  for (const name of next.getAttributeNames()) {
    const value = next.getAttribute(name);
    if (name !== "style" && old.getAttribute(name) !== value) old.setAttribute(name, value);
  }
  // Most nodes have neither, and even to look at a node's style takes time.
  if (old.hasAttribute("style") || next.hasAttribute("style")) old.style.cssText = next.style.cssText;
  for (const name of HANDLERS) if (old[name] !== next[name]) old[name] = next[name];
  old.key = next.key;
  if (old.nodeName === "INPUT" && old.value !== next.value && (old !== document.activeElement || old.type === "range"))
    old.value = next.value;
  morphChildren(old, [...next.childNodes]);
}

function morphChildren(old, children) {
  const keys = new Set(children.map((child) => child.key));
  const keyed = new Map();
  for (const child of [...old.childNodes]) {
    if (!child.key) continue;
    if (keys.has(child.key)) keyed.set(child.key, child);
    else child.remove();
  }
  let at = old.firstChild;
  for (const child of children) {
    const same = child.key ? keyed.get(child.key) : at?.key ? null : at;
    if (!same) {
      old.insertBefore(child, at);
      continue;
    }
    keyed.delete(child.key);
    // To move a node takes the focus from it, so the nodes before it go instead.
    while (at && at !== same && !at.key) at = remove(at);
    if (same === at) at = at.nextSibling;
    else old.insertBefore(same, at);
    morph(same, child);
  }
  while (at) at = remove(at);
}

function remove(node) {
  const next = node.nextSibling;
  node.remove();
  return next;
}

/** Text of another member: its direction does not affect the text around it. */
export const isolated = (text, attributes) => h("bdi", attributes, text);

/** A sentence with commands between backticks. */
export const rich = (text) => text.split("`").map((part, n) => (n % 2 ? h("code", part) : part));

/** A moment in the browser's zone, with UTC, as in the log, in its title. */
export const time = (ms, format = clock) =>
  h("time", { datetime: new Date(ms).toISOString(), title: utc(ms) }, dated(ms, format));

/** The heading and the detail line of a screen. Only the heading is announced when it changes. */
export const head = (heading, line, back) => [
  back && h("a.back", { href: back.href }, `← ${back.words}`),
  h("h1", { key: "heading", "aria-live": "polite" }, heading),
  h("p.sub", typeof line === "string" ? rich(line) : line),
];
