// The live state of trunks, queues, rooms, night switches and floating addresses: of all, or of one on its own page.

import { call, holds, rowsOf, runSql, search, write } from "./api.js";
import {
  actions,
  badge,
  button,
  capitalize,
  card,
  duration,
  h,
  link,
  omissions,
  refresh,
  table,
  update,
} from "./dom.js";
import { loadFlow } from "./flow-chart.js";
import { findObject, objectLink, putOf } from "./objects.js";
import { poll } from "./poll.js";

/** @import {Child} from "./dom.js" */
/** @typedef {(id: string) => Promise<Child[]>} View Shows one record, or all if the id is empty. */

const MOST_SWITCHES = 20;
/** @type {Record<string, string>} */
const TONES = {
  ...{ registered: "good", up: "good", free: "good", ringing: "info", "in a call": "info" },
  ...{ rejected: "bad", unreachable: "bad", failed: "bad", pending: "warn", paused: "warn", "not running": "bad" },
};

/** @param {string} state */
export const stateBadge = (state) => badge(capitalize(state), TONES[state]);

/** @type {(kind: string, id: string) => HTMLElement} */
const named = (kind, id) => link(objectLink(kind, id), id);

/**
 * @param {string} sql
 * @param {string} id
 * @param {string[]} columns
 * @param {(row: Record<string, string>) => Child[]} cells
 * @param {string} ifEmpty
 */
async function sqlTable(sql, id, columns, cells, ifEmpty) {
  const result = await runSql(sql, "", { id });
  return [...omissions(result), table(columns, rowsOf(result).map(cells), ifEmpty)];
}

/** A trunk has one row for each server that runs it, and one without a server if none does. */
export const TRUNK_STATES = `SELECT t.id, h.node, h.channels,
    CASE WHEN t.disabled THEN 'disabled' ELSE coalesce(h.state, 'not running') END AS state,
    CASE WHEN h.state IS NULL AND NOT t.disabled THEN 'No server with a connected Asterisk runs it' ELSE h.problem END
      AS problem
  FROM trunks t LEFT JOIN trunk_health h ON h.trunk = t.id WHERE :id IN ('', t.id) ORDER BY problem IS NULL, t.id, h.node`;

/** @param {string} problem The node words its remedies for the command line. */
const withoutCommands = (problem) =>
  capitalize(
    problem
      .replace(/run `[^`]*--password-file FILE`/, "enter the password again")
      .replace("--qualify", "its Qualify to"),
  );

/** @type {View} */
const trunks = (id) =>
  sqlTable(
    TRUNK_STATES,
    id,
    ["Trunk", "Server", "State", "Calls", "Problem"],
    (row) => [named("trunk", row.id), row.node, stateBadge(row.state), row.channels, withoutCommands(row.problem)],
    "There are no trunks.",
  );

/** @type {View} */
const agents = (id) =>
  sqlTable(
    "SELECT * FROM queue_members WHERE :id IN ('', queue) ORDER BY queue, priority, user",
    id,
    ["Queue", "Agent", "State"],
    (row) => [named("queue", row.queue), named("user", row.user), stateBadge(row.state)],
    "No queue with agents is running.",
  );

/** @type {View} */
const callers = (id) =>
  sqlTable(
    "SELECT * FROM queue_callers WHERE :id IN ('', queue) ORDER BY queue, position",
    id,
    ["Queue", "Position", "Caller", "Waiting"],
    (row) => [
      row.queue,
      row.position,
      `${row.caller_name} ${row.caller_number}`.trim() || "Unknown",
      duration(row.wait),
    ],
    "Nobody is waiting.",
  );

/** @param {Record<string, string>} row */
function participant({ room, channel_id, caller_name, caller_number, moderator, waiting, muted }) {
  /** @type {(label: string) => HTMLElement} */
  const control = (label) =>
    button(label, () => call("rooms/control", { room, action: label.toLowerCase(), participant: channel_id }), {
      "data-channel": channel_id,
    });
  const marks = Object.entries({ Moderator: moderator, Waiting: waiting, Muted: muted }).filter(([, is]) => is === "1");
  return [
    named("room", room),
    h("div", {}, `${caller_name} ${caller_number} `, ...marks.map(([mark]) => badge(mark, "info"))),
    holds("operator") && actions(control(muted === "1" ? "Unmute" : "Mute"), control("Remove")),
  ];
}

/** @type {View} */
const rooms = (id) =>
  sqlTable(
    "SELECT * FROM room_members WHERE :id IN ('', room) ORDER BY room, duration DESC, channel_id",
    id,
    ["Room", "Participant", ""],
    participant,
    "Nobody is in a conference.",
  );

/** @type {(id: string, position: string | null) => Promise<void>} */
async function setSwitch(id, position) {
  const record = await findObject("schedule", id);
  await write(await putOf("schedule", id, { ...record?.body, switch: position }, record));
  refresh();
}

/** @type {View} */
async function switches(id) {
  const { rows, total } = id
    ? { rows: [await findObject("schedule", id)], total: 1 }
    : await search("schedule", { limit: MOST_SWITCHES, sort: "switch", descending: true });
  const cells = rows
    .flatMap((row) => row ?? [])
    .map(async ({ id, body }) => [
      named("schedule", id),
      (await loadFlow("schedule", id)).is_open ? badge("Open", "good") : badge("Closed", "warn"),
      body.switch ? `Switched to ${body.switch}` : "Follows its hours",
      holds("operator") &&
        actions(
          ...(body.switch
            ? [button("Follow the hours", () => setSwitch(id, null))]
            : [button("Open", () => setSwitch(id, "open")), button("Close", () => setSwitch(id, "closed"))]),
        ),
    ]);
  return [
    table(["Schedule", "Now", "Night switch", ""], await Promise.all(cells), "There are no schedules."),
    total > rows.length && link("#/records/schedule", "All schedules"),
  ];
}

/** @type {View} */
const holders = (id) =>
  sqlTable(
    `SELECT a.id, group_concat(CASE WHEN h.holds THEN h.node END, ' and ') AS holder, coalesce(sum(h.holds), 0) AS count,
        max(h.holds AND h.ready) AS ready
      FROM floating_addresses a LEFT JOIN floating_holders h ON replace(h.address, ':', '-') = a.id
      WHERE :id IN ('', a.id) GROUP BY a.id ORDER BY a.id`,
    id,
    ["Address", "Held by", "Takeover"],
    (row) => [
      named("floating-address", row.id),
      badge(row.holder || "No server", Number(row.count) === 1 ? "good" : "bad"),
      Number(row.ready) ? badge("Ready", "good") : badge("No other candidate is ready", "warn"),
    ],
    "There are no floating addresses.",
  );

/** @type {Record<string, Record<string, View>>} By kind and title. */
const VIEWS = {
  trunk: { "Trunk state": trunks },
  schedule: { "Night switch": switches },
  queue: { Agents: agents, "Waiting callers": callers },
  room: { "Conference participants": rooms },
  "floating-address": { Holder: holders },
};

/**
 * A card whose content is kept current.
 * @param {AbortSignal} signal
 * @param {string} title
 * @param {() => Promise<Child[]>} load
 * @param {Child[]} controls
 */
export function liveCard(signal, title, load, ...controls) {
  const content = h("div");
  const errors = poll(signal, async () => update(content, ...(await load())));
  return card(title, h("div", {}, errors, content), ...controls);
}

/** @type {(signal: AbortSignal, kind: string, id?: string) => HTMLElement[]} */
export const liveCards = (signal, kind, id = "") =>
  Object.entries(VIEWS[kind] ?? {}).map(([title, view]) => liveCard(signal, title, () => view(id)));
