// Draws the servers on an ellipse, or in a column where that would be too small to read, with the calls between them.

import { count, svg } from "./dom.js";
import { nameOf, roleOf, serverLink, stateOf } from "./servers.js";

/** @import {Member, Server, Status} from "./types.js" */
/** @typedef {{from: string, to: string, calls: number}} Traffic */
/** @typedef {{x: number, y: number}} Point */
/** @typedef {{path: string, label: Point}} Curve */
/** @typedef {{points: Point[], left: number, width: number, curve: (i: number, j: number) => Curve}} Layout */

const [BOX_WIDTH, BOX_HEIGHT] = [210, 100];
/** With more servers, lines without calls would hide the others. */
const MAX_FULL_MESH = 6;
/** Below this width in pixels, the ellipse's text is too small. */
const MIN_ELLIPSE_WIDTH = 560;

/** @param {Traffic[]} traffic */
export const totalCalls = (traffic) => traffic.reduce((sum, { calls }) => sum + calls, 0);

/** @type {(text: string, length: number) => string} */
const shorten = (text, length) => (text.length > length ? `${text.slice(0, length - 1)}…` : text);

/** @type {(amount: number) => Layout} */
function ellipse(amount) {
  const radius = Math.max(160, 32 * amount);
  const points = Array.from({ length: amount }, (_, index) => {
    const angle = (2 * Math.PI * index) / amount - (amount === 2 ? Math.PI : Math.PI / 2);
    return { x: 1.5 * radius * Math.cos(angle), y: radius * Math.sin(angle) };
  });
  /** @type {Layout["curve"]} */
  function curve(i, j) {
    const [a, b] = [points[i], points[j]];
    // Diameters share their midpoint, so their labels move off it.
    const share = Math.hypot(a.x + b.x, a.y + b.y) < 1 ? 0.38 : 0.5;
    const label = { x: a.x + share * (b.x - a.x), y: a.y + share * (b.y - a.y) };
    return { path: `M${a.x} ${a.y}L${b.x} ${b.y}`, label };
  }
  const width = 3 * radius + BOX_WIDTH + 10;
  return { points, left: -width / 2, width, curve };
}

/** @type {(amount: number) => Layout} Lines are arcs on the right, wider for servers that are further apart. */
function column(amount) {
  const points = Array.from({ length: amount }, (_, index) => ({ x: 0, y: index * (BOX_HEIGHT + 14) }));
  /** @type {Layout["curve"]} */
  function curve(i, j) {
    const [x, from, to] = [BOX_WIDTH / 2, points[j].y, points[i].y];
    const reach = 36 + (48 * (i - j - 1)) / Math.max(1, amount - 2);
    const path = `M${x} ${from}A${reach} ${(to - from) / 2} 0 0 1 ${x} ${to}`;
    return { path, label: { x: x + reach, y: (from + to) / 2 } };
  }
  return { points, left: -BOX_WIDTH / 2 - 2, width: BOX_WIDTH + 106, curve };
}

/**
 * @param {Status} status
 * @param {Server[]} servers
 * @param {Traffic[]} traffic
 * @param {number} available The width in pixels.
 */
export function serverMap(status, servers, traffic, available) {
  const [{ members }, isColumn] = [status, available < MIN_ELLIPSE_WIDTH];
  const { points, left, width, curve } = (isColumn ? column : ellipse)(members.length);
  const links = members.flatMap((a, i) =>
    members.slice(0, i).map((b, j) => {
      const calls = totalCalls(
        traffic.filter(({ from, to }) => [a, b].every(({ name }) => name === from || name === to)),
      );
      const isShown = calls > 0 || members.length <= MAX_FULL_MESH;
      return isShown && link(curve(i, j), calls, `${b.name} and ${a.name}`, isColumn);
    }),
  );
  const boxes = members.map((member, index) => {
    const calls = totalCalls(traffic.filter(({ from, to }) => [from, to].includes(member.name)));
    const server = servers.find(({ id }) => id === member.id);
    return box(points[index], { ...member, role: roleOf(member, status) }, server, calls);
  });
  const ys = points.map(({ y }) => y);
  const [top, bottom] = [Math.min(...ys) - 0.6 * BOX_HEIGHT, Math.max(...ys) + 0.6 * BOX_HEIGHT];
  return svg(
    "svg",
    { class: `server-map ${isColumn ? "column" : ""}`, viewBox: `${left} ${top} ${width} ${bottom - top}` },
    ...links,
    ...boxes,
  );
}

/**
 * @param {Curve} curve
 * @param {number} calls
 * @param {string} names
 * @param {boolean} isBrief Its label is only the number.
 */
function link({ path, label: { x, y } }, calls, names, isBrief) {
  const line = svg("path", { d: path });
  if (!calls) return line;
  const width = isBrief ? 36 : 76;
  return svg(
    "g",
    { class: "traffic", role: "img", "aria-label": `${count(calls, "call")} between ${names}` },
    line,
    svg("rect", { x: x - width / 2, y: y - 13, width, height: 26, rx: 13 }),
    svg("text", { x, y: y + 5 }, isBrief ? calls : count(calls, "call")),
  );
}

/**
 * @param {Point} centre
 * @param {Member} member
 * @param {Server | undefined} server
 * @param {number} calls
 */
function box({ x, y }, member, server, calls) {
  const [name, [label, tone]] = [nameOf(member), stateOf(member, server)];
  const version = member.asterisk_version.match(/\d+/)?.[0];
  const transform = `translate(${x - BOX_WIDTH / 2} ${y - BOX_HEIGHT / 2})`;
  return svg(
    "a",
    {
      class: `server ${tone} ${member.role}`,
      transform,
      href: serverLink(name),
      "aria-label": `Server ${name}: ${label}`,
    },
    svg("title", {}, `${name} ${server?.sip_address ?? ""}`),
    svg("rect", { width: BOX_WIDTH, height: BOX_HEIGHT, rx: 12 }),
    svg("text", { class: "name", x: 16, y: 30 }, shorten(name, 12)),
    svg("text", { class: "role", x: BOX_WIDTH - 16, y: 29 }, member.role),
    svg("circle", { cx: 21, cy: 52, r: 5 }),
    svg("text", { x: 33, y: 57 }, label, tone === "good" && version && ` · Asterisk ${version}`),
    server &&
      tone !== "bad" &&
      svg("text", { class: "load", x: 16, y: 82 }, `${count(server.bindings, "phone")} · ${count(calls, "call")}`),
  );
}
