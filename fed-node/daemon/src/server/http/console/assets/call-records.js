// Finds finished calls in the call records of all servers.

import { rowsOf, runSql } from "./api.js";
import { badge, capitalize, dateTime, duration, link, notice, omissions, twoLines } from "./dom.js";

/** @import {Column} from "./list.js" */
/** @import {ListQuery, Values} from "./types.js" */
/** @typedef {Record<string, string>} Call */

/** @type {Record<string, string>} What a call's rows at one server are sorted by, for each column. */
const ORDERS = {
  started: "call_started",
  caller: "min(caller_number)",
  dialled: "min(dialled)",
  billsec: "coalesce(max(talk) FILTER (WHERE is_whole), max(talk))",
};

/** From the least that can become of a call to the most. Of those that its servers know, the greatest counts. */
export const OUTCOMES = { failed: "bad", missed: "warn", abandoned: "warn", voicemail: "info", answered: "good" };
const RANKS = Object.keys(OUTCOMES).join(" ");
const SEARCHED = "call_id, direction, trunk, caller_number, caller_name, caller_device, dialled, callee_device";
/** @type {(since: number, outcome: string) => string} */
const records = (since, outcome) =>
  `SELECT ${SEARCHED}, call_started, 0 AS is_whole, billsec AS talk, ${outcome} AS outcome FROM cdr WHERE started > ${since}`;
const WANTED = "call_id IN (SELECT value FROM json_each(:ids))";
const SHOWN = [
  ...["direction", "trunk", "caller_number", "caller_name", "dialled", "call_outcome", "billsec", "callee_device"],
  ...["answered_by", "spoke_last", "talk_seconds", "end_cause", "joined_into"],
];

/**
 * @typedef {object} Source
 * @property {(since: number) => string} rows What a server searches.
 * @property {[string, string]} calls The statement, and its map statement, for the calls with the ids `:ids`.
 */

/** @type {Source} */
const ACCOUNTS = {
  rows: (since) => `${records(since, "call_outcome")} UNION ALL
    SELECT ${SEARCHED}, started, is_whole, talk_seconds, call_outcome FROM cdr_accounts
    WHERE started > ${since} AND NOT is_open`,
  calls: [
    `SELECT call_id, started, ${SHOWN.map((name) => `a ->> '${name}' AS ${name}`).join(", ")} FROM (
      SELECT call_id, min(started) AS started, call_account(json_group_array(json_array(node, is_open, part))) AS a
      FROM results GROUP BY call_id
    ) WHERE a IS NOT NULL`,
    `SELECT * FROM cdr_parts WHERE ${WANTED}`,
  ],
};

/** @type {Source} A server of an earlier release refuses a map statement that names what it lacks. */
const OLDER = {
  rows: (since) => records(since, "iif(disposition = 'ANSWERED', 'answered', 'missed')"),
  calls: [`SELECT call_id, started, ${SHOWN.join(", ")} FROM cdr_calls WHERE ${WANTED}`, ""],
};

/** With several conditions, a server sends this many of the calls that meet any. */
const MOST_CANDIDATES = 20_000;

/**
 * @typedef {object} Selection
 * @property {number} since Seconds since 1970.
 * @property {number} [until]
 * @property {string} [outcome]
 * @property {string[]} conditions On the searched columns. Each must hold for some row of the call, at any server.
 * @property {Values} parameters Those of the conditions.
 */

/**
 * One page of calls. Each server searches and sorts its own records, so that few of them cross the network.
 * @type {(selection: Selection, request: Omit<ListQuery, "query">) => ReturnType<typeof search>}
 */
export const findCalls = (selection, request) =>
  search(selection, request, ACCOUNTS).catch((error) =>
    error.status === 400 ? search(selection, request, OLDER) : Promise.reject(error),
  );

/**
 * @param {Selection} selection
 * @param {Omit<ListQuery, "query">} request
 * @param {Source} source
 */
async function search({ since, until, outcome, conditions, parameters }, { sort, descending, offset, limit }, source) {
  const [key, order] = Object.hasOwn(ORDERS, sort)
    ? [ORDERS[sort], descending ? "DESC" : "ASC"]
    : [ORDERS.started, "DESC"];
  const all = conditions.length ? conditions : ["1"];
  const [own, wanted] = [`max(instr('${RANKS}', outcome))`, outcome ? RANKS.indexOf(outcome) + 1 : 0];
  const isFiltered = all.length > 1 || wanted > 0;
  // The last row, without an id, tells whether a server has more candidates than it has sent.
  const page = await runSql(
    `SELECT call_id FROM (
        SELECT call_id, ${order === "ASC" ? "min" : "max"}(key) AS best FROM results GROUP BY call_id
        HAVING ${all.map((_, index) => `max(met${index})`).join(" AND ")} AND max(rank) = ${wanted}
        ORDER BY best ${order}, call_id LIMIT ${limit} OFFSET ${offset}
      ) UNION ALL SELECT DISTINCT NULL FROM results GROUP BY node HAVING ${+isFiltered} AND count(*) = ${MOST_CANDIDATES}`,
    `SELECT call_id, ${key} AS key, ${wanted ? `coalesce(${own} FILTER (WHERE is_whole), ${own})` : 0} AS rank,
        ${all.map((test, index) => `max(${test}) AS met${index}`).join(", ")}
      FROM (${source.rows(since)}) WHERE ${until ? `call_started < ${until} AND` : ""} (${wanted ? 1 : all.join(" OR ")})
      GROUP BY call_started, call_id
      ORDER BY key ${order}, call_id LIMIT ${isFiltered ? MOST_CANDIDATES : offset + limit}`,
    parameters,
    limit + 1,
  );
  const ids = page.rows.map(([id]) => id).filter((id) => id !== null);
  const found = ids.length ? rowsOf(await runSql(...source.calls, { ids: JSON.stringify(ids) })) : [];
  const rows = found.filter((call) => !outcome || call.call_outcome === outcome);
  const cut = `This search covers only ${MOST_CANDIDATES.toLocaleString()} calls of a server. Choose a shorter period.`;
  return {
    rows: rows.sort((a, b) => ids.indexOf(a.call_id) - ids.indexOf(b.call_id)),
    // A call in progress has taken a place on the page.
    hasMore: ids.length === limit,
    omitted: [...omissions(page), ids.length < page.rows.length && notice(cut)].filter(Boolean),
  };
}

/** @type {(call: Call) => string} */
const speakers = ({ callee_device, answered_by, spoke_last }) =>
  answered_by &&
  `Answered at ${callee_device || answered_by}${spoke_last === answered_by ? "" : `, last ${spoke_last}`}`;

/** @param {string} outcome */
export const outcomeBadge = (outcome) => badge(capitalize(outcome), new Map(Object.entries(OUTCOMES)).get(outcome));

/** @type {Column<Call>[]} */
export const CALL_COLUMNS = [
  { label: "Time", sort: "started", cell: ({ started, call_id }) => link(`#/history/${call_id}`, dateTime(started)) },
  {
    label: "From",
    sort: "caller",
    cell: ({ caller_name, caller_number }) =>
      twoLines(caller_name || caller_number || "Unknown", caller_name && caller_number),
  },
  {
    label: "To",
    sort: "dialled",
    cell: (call) => twoLines(call.dialled, speakers(call)),
  },
  { label: "Direction", cell: ({ direction, trunk }) => twoLines(capitalize(direction), trunk) },
  { label: "Result", cell: (call) => twoLines(outcomeBadge(call.call_outcome), call.end_cause) },
  { label: "Talk time", sort: "billsec", cell: ({ talk_seconds }) => duration(talk_seconds) },
];
