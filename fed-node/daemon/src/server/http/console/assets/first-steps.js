// Tells an administrator what comes first.

import { call, getStatus, listKinds, read } from "./api.js";
import { badge, button, card, empty, h, link, manualLink, update } from "./dom.js";
import { titleOf } from "./navigation.js";
import { listLink } from "./objects.js";

/** @import {Kind} from "./types.js" */
/** @typedef {{to: HTMLElement, task: string, isDone: boolean}} Step */

const DISMISSED_KEY = "fed-first-steps-dismissed";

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

/** @type {(kinds: Kind[], name: string) => number} */
const countOf = (kinds, name) => kinds.find((kind) => kind.name === name)?.count ?? 0;

/** @param {boolean} isDone */
const emergencyNumbersStep = (isDone) => ({
  to: link("#/settings?q=emergency_numbers", "Settings"),
  task: "Enter your country's emergency numbers, such as 112 or 911",
  isDone,
});

/**
 * The steps for the federation's own users, who cannot use the lines of a home.
 * @param {Kind[]} kinds
 * @returns {Promise<Step[]>}
 */
async function ownSteps(kinds) {
  const { isChosen, unrouted } = await emergencyState();
  const steps = SET_UP.map(([name, task]) => ({
    to: link(listLink(name), titleOf(name)),
    task,
    isDone: countOf(kinds, name) > 0,
  }));
  return steps.toSpliced(4, 0, emergencyNumbersStep(isChosen), {
    to: link(listLink("outbound-route"), "Emergency route"),
    task: `Add an outbound route whose patterns are ${unrouted.join(" and ") || "those numbers"}`,
    isDone: isChosen && !unrouted.length,
  });
}

/**
 * The steps for adopted servers, which keep their users, trunks, routes and feature codes.
 * @returns {Promise<Step[]>}
 */
async function homeSteps() {
  const [{ isChosen }, { members }] = await Promise.all([emergencyState(), getStatus()]);
  return [
    {
      to: link(listLink("home"), "Homes"),
      task: "Adopt a server, which keeps its extensions and lines",
      isDone: true,
    },
    {
      to: manualLink("administration/add-a-site.md", "Add a site"),
      task: "Join your next server, and adopt it if it has extensions",
      isDone: members.length > 1,
    },
    emergencyNumbersStep(isChosen),
  ];
}

/** The list of steps, or nothing if all are done. */
async function openSteps() {
  const kinds = await listKinds();
  const [homes, users] = [countOf(kinds, "home"), countOf(kinds, "user")];
  const steps = await (homes && users <= countOf(kinds, "home-extension") ? homeSteps() : ownSteps(kinds));
  if (steps.every(({ isDone }) => isDone)) return undefined;
  const items = steps.map(({ to, task, isDone }) => h("li", {}, to, `: ${task}. `, isDone && badge("Done", "good")));
  const choose = manualLink("getting-started/choosing.md", "adopt or import them");
  const alternative = h("p", {}, "If your Asterisk already has extensions and trunks, ", choose, " instead.");
  return h("div", {}, !homes && !users && alternative, h("ol", {}, ...items));
}

/** The card of first steps, and the button that brings it back. The browser remembers that it was dismissed. */
export function setUpGuide() {
  const element = h("div", { class: "guide", "aria-busy": "true" });
  const reopen = button("First steps", () => setDismissed(false), { hidden: true });
  /** @param {boolean} isDismissed */
  function setDismissed(isDismissed) {
    localStorage.setItem(DISMISSED_KEY, String(isDismissed));
    return load();
  }
  async function load() {
    const [steps, isDismissed] = [await openSteps(), localStorage.getItem(DISMISSED_KEY) === "true"];
    const dismiss = button("Dismiss", () => setDismissed(true));
    update(element, steps && !isDismissed && card("First steps", steps, dismiss));
    reopen.hidden = !steps || !isDismissed;
    element.ariaBusy = null;
  }
  return { element, reopen, load };
}
