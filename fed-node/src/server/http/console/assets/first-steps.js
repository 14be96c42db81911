// Tells an administrator what comes first.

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

/**
 * The steps to a working phone system, until all are done.
 * @param {Kind[]} kinds
 */
export function setUpCard(kinds) {
  /** @param {string} name */
  const isDone = (name) => kinds.some((kind) => kind.name === name && kind.count > 0);
  const steps = SET_UP.map(([kind, task]) =>
    h("li", {}, link(listLink(kind), titleOf(kind)), `: ${task}. `, isDone(kind) && badge("Done", "good")),
  );
  return !SET_UP.every(([kind]) => isDone(kind)) && card("First steps", h("ol", {}, ...steps));
}
