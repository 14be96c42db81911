// The pages, grouped by task.

import { holds } from "./api.js";
import { capitalize, h, svg } from "./dom.js";
import { isInternal, listLink, nounOf } from "./objects.js";

/** @import {Kind} from "./types.js" */
/** @typedef {{title: string, kind?: string, path?: string, role?: string}} Entry A kind's list, or another page. */
/** @typedef {{title: string, icon: string, entries: Entry[]}} Task The icon is an SVG path on a 20 by 20 grid. */

/** @type {(kind: string, title: string) => Entry} */
const list = (kind, title) => ({ kind, title });

/** @type {Task[]} Within a task, what is needed first comes first. */
const TASKS = [
  {
    title: "Activity",
    icon: "M2 10h4l2-6 4 12 2-6h4",
    entries: [
      { path: "", title: "Overview" },
      { path: "live", title: "Live state" },
      { path: "calls", title: "Live calls" },
      { path: "history", title: "Call history", role: "operator" },
    ],
  },
  {
    title: "People and phones",
    icon: "M7 6a3 3 0 106 0 3 3 0 10-6 0M4 17c0-7 12-7 12 0z",
    entries: [
      list("user", "Users"),
      list("device", "Devices"),
      list("voicemail", "Voicemail"),
      list("mobile", "Mobiles"),
      list("pickup-group", "Pickup groups"),
      list("feature-codes", "Feature codes"),
      list("provisioning", "Provisioning"),
      list("phone", "Desk phones"),
      list("desk-login", "Hot desking"),
      list("profile", "Device profiles"),
    ],
  },
  {
    title: "Call flow",
    icon: "M3 16h5V7h9M14 4l3 3-3 3",
    entries: [
      { path: "flow", title: "Flow chart" },
      list("sound", "Sounds"),
      list("music", "Hold music"),
      list("group", "Ring groups"),
      list("queue", "Queues"),
      list("menu", "Menus"),
      list("schedule", "Schedules"),
      list("room", "Conference rooms"),
      list("page-group", "Page groups"),
      list("parking-lot", "Parking lots"),
      list("recording-policy", "Call recording"),
      { path: "route", title: "Route explainer" },
    ],
  },
  {
    title: "Outside lines",
    icon: "M3 3h4l1 4-2 2q2 3 5 5l2-2 4 1v4C9 17 3 11 3 3z",
    entries: [
      list("provider", "Providers"),
      list("trunk", "Trunks"),
      list("outbound-route", "Outbound routes"),
      list("inbound-route", "Inbound routes"),
      list("blocklist", "Blocklists"),
      list("site", "Emergency sites"),
      list("location", "Device locations"),
    ],
  },
  {
    title: "Servers",
    icon: "M3 3h14v6H3zM3 11h14v6H3zM6 6h1M6 14h1",
    entries: [
      { path: "servers", title: "Servers" },
      { path: "settings", title: "Settings" },
      { path: "files", title: "Import and export" },
      list("home", "Homes"),
      list("domain", "DNS domains"),
      list("floating-address", "Floating addresses"),
      list("assignment", "Assigned servers"),
      list("smtp", "Mail servers"),
      { path: "events", title: "Events" },
      { path: "sql", title: "SQL" },
    ],
  },
  {
    title: "Security",
    icon: "M10 2l7 3v5q0 6-7 8-7-2-7-8V5z",
    entries: [
      list("class", "Service classes"),
      list("ban", "Bans"),
      list("ban-policy", "Ban policy"),
      { path: "audit", title: "Audit log", role: "operator" },
    ],
  },
];
const ENTRIES = TASKS.flatMap(({ entries }) => entries);

/** @param {Entry} entry */
const addressOf = ({ kind, path }) => (kind ? listLink(kind) : `#/${path}`);

/** @param {string} kind */
export const titleOf = (kind) => ENTRIES.find((entry) => entry.kind === kind)?.title ?? capitalize(nounOf(kind));

/**
 * The pages that the session may see. Kinds without an entry are listed last, unless a user's page or a device's form
 * has them.
 * @param {Kind[]} kinds
 */
export function navigation(kinds) {
  const others = kinds.filter(
    (kind) => !kind.owner && !isInternal(kind) && ENTRIES.every((entry) => entry.kind !== kind.name),
  );
  const more = {
    title: "More",
    icon: "M4 10h1M10 10h1M16 10h1",
    entries: others.map(({ name }) => list(name, titleOf(name))),
  };
  /** @param {Entry} entry */
  const isAllowed = ({ kind, role }) => (kind ? kinds.some(({ name }) => name === kind) : holds(role ?? "reader"));
  return [...TASKS, more].map(({ title, icon, entries }) => {
    const links = entries.filter(isAllowed).map((entry) => h("a", { href: addressOf(entry) }, entry.title));
    const summary = h("summary", {}, svg("svg", { viewBox: "0 0 20 20" }, svg("path", { d: icon })), title);
    return links.length > 0 && h("details", { name: "task" }, summary, ...links);
  });
}

/**
 * Marks the link of the current page, and returns its title.
 * @param {HTMLElement} nav
 */
export function markCurrent(nav) {
  const [address] = (location.hash || "#/").split("?");
  let title;
  for (const link of nav.querySelectorAll("a")) {
    const isCurrent = address === link.hash || (link.hash !== "#/" && address.startsWith(`${link.hash}/`));
    link.ariaCurrent = isCurrent ? "page" : null;
    if (isCurrent) {
      link.closest("details")?.setAttribute("open", "");
      title = link.textContent;
    }
  }
  return title;
}
