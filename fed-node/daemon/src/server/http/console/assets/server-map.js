// Draws the servers on an ellipse, with the calls between them.

import { count, svg } from "./dom.js";

/** @import {Member, Server, Status} from "./types.js" */
/** @typedef {{from: string, to: string, calls: number}} Traffic */
/** @typedef {{x: number, y: number}} Point */

const [BOX_WIDTH, BOX_HEIGHT] = [210, 100];
/** With more servers, lines without calls would hide the others. */
const MAX_FULL_MESH = 6;

/** @type {Record<string, [label: string, tone: string]>} */
const STATES = {
  up: ["Healthy", "good"],
  draining: ["Draining", "warn"],
  starting: ["Starting", "warn"],
  not_heard: ["Unreachable", "bad"],
  asterisk_down: ["Asterisk is down", "bad"],
  down: ["Down", "bad"],
};

/** @param {Traffic[]} traffic */
export const totalCalls = (traffic) => traffic.reduce((sum, { calls }) => sum + calls, 0);

/** @type {(text: string, length: number) => string} */
const shorten = (text, length) => (text.length > length ? `${text.slice(0, length - 1)}…` : text);

/**
 * @param {Status} status
 * @param {Server[]} servers
 * @param {Traffic[]} traffic
 */
export function serverMap({ members, leader }, servers, traffic) {
  const radius = Math.max(160, 32 * members.length);
  const points = members.map((_, index) => {
    const angle = (2 * Math.PI * index) / members.length - (members.length === 2 ? Math.PI : Math.PI / 2);
    return { x: 1.5 * radius * Math.cos(angle), y: radius * Math.sin(angle) };
  });
  const links = members.flatMap((a, i) =>
    members.slice(0, i).map((b, j) => {
      const calls = totalCalls(
        traffic.filter(({ from, to }) => [a, b].every(({ name }) => name === from || name === to)),
      );
      return (
        (calls > 0 || members.length <= MAX_FULL_MESH) && link(points[i], points[j], calls, `${b.name} and ${a.name}`)
      );
    }),
  );
  const boxes = members.map((member, index) => {
    const calls = totalCalls(traffic.filter(({ from, to }) => [from, to].includes(member.name)));
    const server = servers.find(({ id }) => id === member.id);
    return box(points[index], member.id === leader ? { ...member, role: "leader" } : member, server, calls);
  });
  const ys = points.map(({ y }) => y);
  const [top, bottom] = [Math.min(...ys) - 0.7 * BOX_HEIGHT, Math.max(...ys) + 0.7 * BOX_HEIGHT];
  const width = 3 * radius + BOX_WIDTH + 10;
  return svg(
    "svg",
    { class: "server-map", viewBox: `${-width / 2} ${top} ${width} ${bottom - top}` },
    ...links,
    ...boxes,
  );
}

/**
 * @param {Point} a
 * @param {Point} b
 * @param {number} calls
 * @param {string} names
 */
function link(a, b, calls, names) {
  const line = svg("line", { x1: a.x, y1: a.y, x2: b.x, y2: b.y });
  if (!calls) return line;
  // Diameters share their midpoint, so their labels move off it.
  const share = Math.hypot(a.x + b.x, a.y + b.y) < 1 ? 0.38 : 0.5;
  const [x, y] = [a.x + share * (b.x - a.x), a.y + share * (b.y - a.y)];
  return svg(
    "g",
    { class: "traffic", role: "img", "aria-label": `${count(calls, "call")} between ${names}` },
    line,
    svg("rect", { x: x - 38, y: y - 13, width: 76, height: 26, rx: 13 }),
    svg("text", { x, y: y + 5 }, count(calls, "call")),
  );
}

/**
 * @param {Point} centre
 * @param {Member} member
 * @param {Server | undefined} server
 * @param {number} calls
 */
function box({ x, y }, member, server, calls) {
  const state = member.state === "up" && server?.state === "draining" ? "draining" : member.state;
  const [label, tone] = STATES[state] ?? [state, "warn"];
  const version = member.asterisk_version.match(/\d+/)?.[0];
  const transform = `translate(${x - BOX_WIDTH / 2} ${y - BOX_HEIGHT / 2})`;
  return svg(
    "g",
    { class: `server ${tone} ${member.role}`, transform, role: "group", "aria-label": `Server ${member.name}` },
    svg("title", {}, `${member.name} ${server?.sip_address ?? ""}`),
    svg("rect", { width: BOX_WIDTH, height: BOX_HEIGHT, rx: 12 }),
    svg("text", { class: "name", x: 16, y: 30 }, shorten(member.name, 12)),
    svg("text", { class: "role", x: BOX_WIDTH - 16, y: 29 }, member.role),
    svg("circle", { cx: 21, cy: 52, r: 5 }),
    svg("text", { x: 33, y: 57 }, label, tone === "good" && version && ` · Asterisk ${version}`),
    server &&
      tone !== "bad" &&
      svg("text", { class: "load", x: 16, y: 82 }, `${count(server.bindings, "phone")} · ${count(calls, "call")}`),
  );
}
