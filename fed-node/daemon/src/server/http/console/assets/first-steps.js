// Tells an administrator what comes first.

import { call, read } from "./api.js";
import { badge, card, empty, h, link } from "./dom.js";
import { titleOf } from "./navigation.js";
import { listLink } from "./objects.js";

/** @import {Kind} from "./types.js" */

/** @type {Record<string, string[]>} What a kind needs besides its required references. */
const NEEDS = {
  group: ["user"],
  "inbound-route": ["trunk", "user"],
  phone: ["provisioning"],
  "pickup-group": ["user"],
  queue: ["user"],
  schedule: ["user"],
};
const SET_UP = [
  ["user", "Add the people, each with a number and a SIP password"],
  ["provider", "Name your carrier"],
  ["trunk", "Enter your account at the carrier"],
  ["outbound-route", "Choose which numbers are dialled over the trunk"],
  ["inbound-route", "Lead your DID to a person, a queue or a menu"],
  ["feature-codes", "Add the standard codes, such as *97 for voicemail"],
];

/**
 * The kinds without any record that must have one before this kind can, in that order.
 * @param {Kind} kind
 * @param {Kind[]} kinds
 * @returns {string[]}
 */
function missing(kind, kinds) {
  const referenced = kind.fields.flatMap(({ need, input }) =>
    need === "required" && input?.name === "reference" ? (input.of ?? []).slice(0, 1) : [],
  );
  const needed = [kind.owner, ...referenced, ...(NEEDS[kind.name] ?? [])];
  const absent = needed.flatMap((name) => kinds.filter((other) => other.name === name && !other.count));
  return [...new Set(absent.flatMap((other) => [...missing(other, kinds), other.name]))];
}

/**
 * What the empty list of a kind says.
 * @param {Kind} kind
 * @param {Kind[]} kinds
 */
export function firstSteps(kind, kinds) {
  const steps = missing(kind, kinds).flatMap((name, index) => [
    index > 0 && ", then ",
    link(listLink(name), titleOf(name)),
  ]);
  return steps.length
    ? empty("There are none yet. Start with ", ...steps, ".")
    : empty("There are none yet. Start with Add under ", link(listLink(kind.name), titleOf(kind.name)), ".");
}

/** Whether the emergency numbers have been chosen, and whether each leaves by a trunk. */
async function emergencyState() {
  /** @type {{settings: {key: string, value: string, set: boolean}[]}} */
  const { settings } = await read("settings");
  const chosen = settings.find(({ key, set }) => key === "emergency_numbers" && set);
  // `doctor` also checks patterns.
  const numbers = (chosen?.value.split(",") ?? []).map((text) => text.trim()).filter((text) => /^[\d+*#]+$/.test(text));
  /** @type {{stages: {outside_context: string}[]}[]} */
  const routes = await Promise.all(numbers.map((dialled) => call("rpc/Route", { dialled })));
  const unrouted = numbers.filter((_, index) => !routes[index].stages[0]?.outside_context.startsWith("fed-out/"));
  return { isChosen: Boolean(chosen), unrouted };
}

/**
 * The steps to a working phone system, until all are done.
 * @param {Kind[]} kinds
 */
export async function setUpCard(kinds) {
  const { isChosen, unrouted } = await emergencyState();
  const steps = SET_UP.map(([name, task]) => ({
    to: link(listLink(name), titleOf(name)),
    task,
    isDone: kinds.some((kind) => kind.name === name && kind.count > 0),
  }));
  steps.splice(
    4,
    0,
    {
      to: link("#/settings", "Settings"),
      task: "Enter your country's emergency numbers as emergency_numbers, such as 112 or 911",
      isDone: isChosen,
    },
    {
      to: link(listLink("outbound-route"), "Emergency route"),
      task: `Add an outbound route whose patterns are ${unrouted.join(" and ") || "those numbers"}`,
      isDone: isChosen && !unrouted.length,
    },
  );
  const items = steps.map(({ to, task, isDone }) => h("li", {}, to, `: ${task}. `, isDone && badge("Done", "good")));
  return !steps.every(({ isDone }) => isDone) && card("First steps", h("ol", {}, ...items));
}
