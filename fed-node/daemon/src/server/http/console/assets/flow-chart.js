// Draws where calls can go from a record, as the node's call planner reports it.

import { query } from "./api.js";
import { badge, capitalize, h, link } from "./dom.js";
import { nounOf, objectLink } from "./objects.js";

/** @import {Flow} from "./types.js" */

/** @param {Flow} flow */
function box({ via, kind, id, title, numbers, dead_ends, warning, is_open, is_cut }) {
  return h(
    "div",
    { class: `place ${dead_ends.length ? "bad" : warning ? "warn" : kind === "user" ? "good" : "info"}` },
    via && h("small", { class: "via" }, via),
    kind ? link(objectLink(kind, id), title === id ? title : capitalize(title)) : h("strong", {}, capitalize(title)),
    kind && h("small", {}, [capitalize(nounOf(kind)), ...numbers.slice(0, 3)].join(" · ")),
    is_open !== null && (is_open ? badge("Open now", "good") : badge("Closed now", "warn")),
    is_cut && via !== "Member" && h("small", {}, "Continues on its page"),
    ...dead_ends.map((why) => h("small", { class: "message" }, `Dead end: ${why}`)),
    warning && h("small", { class: "message" }, capitalize(warning)),
  );
}

/**
 * @param {Flow[]} flows
 * @param {string[]} [forwarders] The users directly before these places who forward all their calls.
 * @returns {HTMLElement}
 */
function branches(flows, forwarders = []) {
  const items = flows.map((flow) => {
    const loops = flow.kind === "user" && flow.via === "Always" && forwarders.includes(flow.id);
    const trail = flow.next[0]?.via === "Always" ? [...(flow.via === "Always" ? forwarders : []), flow.id] : [];
    const shown = loops ? { ...flow, is_cut: false, warning: "the forwards loop back to this user" } : flow;
    return h("li", {}, box(shown), flow.next.length > 0 && branches(flow.next, trail));
  });
  return h("ul", {}, ...items);
}

/** @type {(kind: string, id: string) => Promise<Flow>} */
export const loadFlow = (kind, id) => query("flow", { kind, id });

/** @param {Flow} flow */
export const flowChart = (flow) => h("div", { class: "flow scroll" }, branches([flow]));
