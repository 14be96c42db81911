// Finds finished calls in the call records of all servers.

import { rowsOf, runSql } from "./api.js";
import { badge, capitalize, dateTime, duration, link, twoLines } from "./dom.js";

/** @import {Column} from "./list.js" */
/** @import {ListQuery, Values} from "./types.js" */
/** @typedef {Record<string, string>} Call */

/** @type {Record<string, string>} What a call's records at one server are sorted by, for each column. */
const ORDERS = {
  started: "call_started",
  caller: "min(caller_number)",
  dialled: "min(dialled)",
  billsec: "max(billsec)",
};

/** From the least that can become of a call to the most. Of those that its servers know, the greatest counts. */
export const OUTCOMES = { failed: "bad", missed: "warn", abandoned: "warn", voicemail: "info", answered: "good" };
const RANKS = Object.keys(OUTCOMES).join(" ");
/** Servers of earlier releases have no column `call_outcome`. */
const OLDER_OUTCOME = "iif(disposition = 'ANSWERED', 'answered', 'missed')";

/**
 * Each server has a part of a call. That of the caller's server comes first.
 * @param {string} rank
 */
const parts = (rank) => `WITH legs AS MATERIALIZED (
    SELECT call_id, max(is_origin) AS is_origin, ${rank} AS rank,
      json_group_array(callee_device) FILTER (WHERE disposition = 'ANSWERED' AND callee_device IS NOT NULL) AS devices
    FROM cdr WHERE call_id IN (SELECT value FROM json_each(:ids)) GROUP BY call_id
  )
  SELECT call_id, started, direction, trunk, caller_number, caller_name, dialled, answered, ended, is_origin, devices, rank
  FROM cdr_calls c JOIN legs USING (call_id) WHERE c.call_id IN (SELECT value FROM json_each(:ids))`;
/** @param {string} column */
const first = (column) =>
  `json_group_array(${column} ORDER BY is_origin DESC) FILTER (WHERE ${column} IS NOT NULL) ->> 0 AS ${column}`;
const JOINED = `SELECT call_id, min(started) AS started, coalesce(min(nullif(direction, 'internal')), 'internal') AS direction,
    ${["trunk", "caller_number", "caller_name", "dialled"].map(first).join(", ")},
    json_group_array(json(devices) ORDER BY answered) AS devices,
    substr('${RANKS} ', max(rank), instr(substr('${RANKS} ', max(rank)), ' ') - 1) AS outcome,
    coalesce(max(ended) - min(answered), 0) AS billsec
  FROM results GROUP BY call_id`;

/** With several conditions, a server sends this many of the calls that meet any. */
const MOST_CANDIDATES = 20_000;

/**
 * @typedef {object} Selection
 * @property {number} since Seconds since 1970.
 * @property {number} [until]
 * @property {string} [outcome]
 * @property {string[]} conditions On the columns of `cdr`. Each must hold for some record of the call, at any server.
 * @property {Values} parameters Those of the conditions.
 */

/**
 * One page of calls. Each server searches and sorts its own records, so that few of them cross the network.
 * @type {(selection: Selection, request: Omit<ListQuery, "query">) => ReturnType<typeof search>}
 */
export const findCalls = (selection, request) =>
  search(selection, request, "call_outcome").catch((error) =>
    error.status === 400 ? search(selection, request, OLDER_OUTCOME) : Promise.reject(error),
  );

/**
 * @param {Selection} selection
 * @param {Omit<ListQuery, "query">} request
 * @param {string} column The outcome of a record.
 */
async function search({ since, until, outcome, conditions, parameters }, { sort, descending, offset, limit }, column) {
  const [key, order] = Object.hasOwn(ORDERS, sort)
    ? [ORDERS[sort], descending ? "DESC" : "ASC"]
    : [ORDERS.started, "DESC"];
  const all = conditions.length ? conditions : ["1"];
  const [rank, wanted] = [`max(instr('${RANKS}', ${column}))`, outcome ? RANKS.indexOf(outcome) + 1 : 0];
  const page = await runSql(
    `SELECT call_id, ${order === "ASC" ? "min" : "max"}(key) AS best FROM results GROUP BY call_id
      HAVING ${all.map((_, index) => `max(met${index})`).join(" AND ")} AND max(rank) = ${wanted}
      ORDER BY best ${order}, call_id LIMIT ${limit} OFFSET ${offset}`,
    `SELECT call_id, ${key} AS key, ${wanted ? rank : 0} AS rank,
        ${all.map((test, index) => `max(${test}) AS met${index}`).join(", ")}
      FROM cdr WHERE started > ${since} ${until ? `AND call_started < ${until}` : ""} AND (${wanted ? 1 : all.join(" OR ")})
      GROUP BY call_started, call_id
      ORDER BY key ${order}, call_id LIMIT ${all.length > 1 || wanted ? MOST_CANDIDATES : offset + limit}`,
    parameters,
  );
  const ids = page.rows.map(([id]) => id);
  const found = ids.length ? rowsOf(await runSql(JOINED, parts(rank), { ids: JSON.stringify(ids) })) : [];
  return { rows: found.sort((a, b) => ids.indexOf(a.call_id) - ids.indexOf(b.call_id)), result: page };
}

/** @type {(call: Call) => string} */
export const answeredBy = ({ devices }) => [...new Set(JSON.parse(devices).flat())].join(", ");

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
    cell: (call) => twoLines(call.dialled, answeredBy(call) && `Answered at ${answeredBy(call)}`),
  },
  { label: "Direction", cell: ({ direction, trunk }) => twoLines(capitalize(direction), trunk) },
  { label: "Result", cell: ({ outcome }) => outcomeBadge(outcome) },
  { label: "Talk time", sort: "billsec", cell: ({ billsec }) => duration(billsec) },
];
