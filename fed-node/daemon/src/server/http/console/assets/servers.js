// How a server's state and role are named, and the banner for those that take no calls.

import { h, link, notice } from "./dom.js";

/** @import {Member, Server, Status} from "./types.js" */

/** @type {Record<string, [label: string, tone: string]>} */
const STATES = {
  up: ["Healthy", "good"],
  draining: ["Draining", "warn"],
  starting: ["Starting", "warn"],
  not_heard: ["Unreachable", "bad"],
  asterisk_down: ["Asterisk is down", "bad"],
  down: ["Down", "bad"],
};
const MOST_NAMED = 5;

/** @param {Member} member */
export const nameOf = ({ id, name }) => name || `node ${id}`;

/** @param {string} name */
export const serverLink = (name) => `#/servers/${encodeURIComponent(name)}`;

/** @type {(member: Member, status: Status) => string} */
export const roleOf = ({ id, role }, { leader }) => (id === leader ? "leader" : role);

/** @type {(member: Member, server?: Server) => [label: string, tone: string]} */
export function stateOf(member, server) {
  const state = member.state === "up" && server?.state === "draining" ? "draining" : member.state;
  return STATES[state] ?? [state, "warn"];
}

/** @param {Member} member */
export const isDead = (member) => stateOf(member)[1] === "bad";

/** @param {Status} status */
export function deadServersBanner({ members, node_name }) {
  /** @type {Record<string, (name: string) => string>} */
  const sentences = {
    asterisk_down: (name) => `Asterisk is down at ${name}.`,
    down: (name) => `Server ${name} is down.`,
    not_heard: (name) => `Server ${name} is unreachable from ${node_name}.`,
  };
  const dead = members.filter(isDead);
  const lines = dead
    .slice(0, MOST_NAMED)
    .map((member) => [sentences[member.state](nameOf(member)), " ", link(serverLink(nameOf(member)), "What to do")]);
  if (dead.length > MOST_NAMED) lines.push([link("#/servers", `${dead.length - MOST_NAMED} more`)]);
  const content = lines.flatMap((line, index) => [index > 0 && "\n", ...line]);
  return dead.length > 0 && notice(h("span", { class: "banner" }, ...content), "bad");
}
