// What the trunks, queues, rooms and schedules are doing, and what needs attention.

import { call, holds, search } from "../api.js";
import { badge, button, capitalize, card, empty, failure, h, heading, link, table, twoLines, update } from "../dom.js";
import { liveCard, liveCards } from "../live-cards.js";
import { display, nounOf, objectLink } from "../objects.js";

/** @import {Page} from "../types.js" */
/** @typedef {{check: string, grade: string, seen: string, why: string, mend?: string}} Finding */

const MOST_BANS = 10;

async function bans() {
  const { rows, total } = await search("ban", { sort: "until", descending: true, limit: MOST_BANS });
  const cells = rows.map(({ id, body }) => [
    link(objectLink("ban", id), id),
    body.until ? new Date(String(body.until)).toLocaleString() : "Removed by hand",
    display(body.reason),
  ]);
  return [
    table(["Address", "Until", "Reason"], cells, "No address is banned."),
    total > rows.length && link("#/records/ban", `All ${total.toLocaleString()} bans`),
  ];
}

async function warnings() {
  /** @type {{warnings: {kind: string, id: string, text: string}[]}} */
  const { warnings } = await call("warnings");
  const cells = warnings.map(({ kind, id, text }) => [
    twoLines(link(objectLink(kind, id), id), capitalize(nounOf(kind))),
    capitalize(text),
  ]);
  return table(["Record", "Warning"], cells, "Every record can work.");
}

async function doctor() {
  /** @type {{checks: Finding[]}} */
  const { checks } = await call("doctor");
  const cells = checks
    .filter(({ grade }) => ["warn", "fail"].includes(grade))
    .map(({ check, grade, seen, why, mend }) => [
      grade === "warn" ? badge("Warning", "warn") : badge("Failure", "bad"),
      twoLines(`${capitalize(check)}: ${seen}`, capitalize(why)),
      mend,
    ]);
  return table(["Result", "Check", "Remedy"], cells, `All ${checks.length} checks of this server passed.`);
}

/**
 * A card whose content is too costly to load again and again.
 * @param {string} title
 * @param {() => Promise<HTMLElement>} load
 */
function checkCard(title, load) {
  const content = h("div", {}, empty("Checking…"));
  const check = async () => update(content, await load().catch(failure));
  check();
  return card(title, content, button("Check again", check));
}

/** @param {Page} page */
export function livePage({ root, signal }) {
  const halves = ["queue", "room"].flatMap((kind) => liveCards(signal, kind));
  root.append(
    heading("Live state", "Trunks, schedules, queues, rooms and what needs attention"),
    ...liveCards(signal, "trunk"),
    ...liveCards(signal, "schedule"),
    h("div", { class: "halves" }, ...halves, liveCard(signal, "Bans", bans)),
    checkCard("Configuration warnings", warnings),
  );
  if (holds("operator")) root.append(checkCard("Doctor", doctor));
}
