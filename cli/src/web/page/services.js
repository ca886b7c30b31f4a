// The screen Services: each instance with its address and health, as the daemon sees them.
import { h, isolated } from "./draw.js";
import { observerSwitch } from "./lab.js";
import { count, list } from "./text.js";
import { reason, screenHead, suggestion } from "./view.js";

/** Services that the heading names. */
const NAMES_MAX = 3;

const CLASSES = { passing: "is-sync", warning: "is-suspect", critical: "is-down" };

function endpoint({ address, port }) {
  if (!port) return address;
  return address.includes(":") ? `[${address}]:${port}` : `${address}:${port}`;
}

/** The heading and the line below it. */
function summary(page, instances) {
  if (!instances.length) return ["No services yet.", suggestion(page, "services add web --port 8080")];
  const names = [...new Set(instances.map((instance) => instance.name))];
  const usable = new Set(instances.filter(({ status }) => status !== "critical").map(({ name }) => name));
  const lost = names.filter((name) => !usable.has(name));
  const passing = instances.filter(({ status }) => status === "passing").length;
  const line = `${passing} of ${count(instances.length, "instance")} ${passing === 1 ? "is" : "are"} passing.`;
  if (!lost.length) return [`${count(names.length, "service")} ${names.length === 1 ? "is" : "are"} available.`, line];
  const subject = lost.length > NAMES_MAX ? count(lost.length, "service") : list(lost);
  return [`${subject} ${lost.length === 1 ? "has" : "have"} no working instance.`, line];
}

function row(instance) {
  const { id, name, member, member_id, status, checks, tags } = instance;
  const problem = status !== "passing" && checks.find((check) => check.status === status)?.output;
  return h(
    "tr",
    { key: `${member_id} ${id}` },
    h("th", { scope: "row" }, name, id !== name && h("span.aside", isolated(id))),
    h("td", h("a", { href: `#/member/${encodeURIComponent(member)}` }, member)),
    h("td", h("code", endpoint(instance))),
    h("td", h("span", { class: CLASSES[status] }, status), problem && h("span.aside", isolated(problem))),
    h("td.muted.wordy", tags.map((tag) => h("div", isolated(tag)))),
  );
}

function table(instances) {
  const column = (title) => h(title === "Tags" ? "th.wordy" : "th", { scope: "col" }, title);
  return h(
    "table.listing.services",
    h("thead", h("tr", ["Service", "Member", "Address", "Status", "Tags"].map(column))),
    h("tbody", instances.map(row)),
  );
}

/** The services of all members. */
export const services = {
  reads: () => ({ services: "/v1/services" }),
  draw(page) {
    const reply = page.replies.services?.reply;
    if (!reply) return null;
    const tools = page.reply("lab") && h("div.row.tools", observerSwitch(page));
    if (reply.kind) return [screenHead(page, "The services are not known.", reason(page, reply)), tools];
    return [screenHead(page, ...summary(page, reply.instances)), tools, reply.instances.length > 0 && table(reply.instances)];
  },
};
