// Finds finished calls in the call records of all servers.

import { rowsOf, runSql } from "./api.js";
import { badge, capitalize, dateTime, duration, twoLines } from "./dom.js";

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

/** Each server has a part of a call. That of the caller's server comes first. */
const PARTS = `WITH legs AS MATERIALIZED (
    SELECT call_id, max(is_origin) AS is_origin,
      json_group_array(callee_device) FILTER (WHERE disposition = 'ANSWERED' AND callee_device IS NOT NULL) AS devices
    FROM cdr WHERE call_id IN (SELECT value FROM json_each(:ids)) GROUP BY call_id
  ), waits AS MATERIALIZED (
    SELECT call_id, max(outcome = 'abandoned') AS is_abandoned FROM queue_calls
    WHERE started >= :earliest AND call_id IN (SELECT value FROM json_each(:ids)) GROUP BY call_id
  )
  SELECT c.*, is_origin, devices, is_abandoned FROM cdr_calls c JOIN legs USING (call_id) LEFT JOIN waits USING (call_id)
  WHERE c.call_id IN (SELECT value FROM json_each(:ids))`;
/** @param {string} column */
const first = (column) =>
  `json_group_array(${column} ORDER BY is_origin DESC) FILTER (WHERE ${column} IS NOT NULL) ->> 0 AS ${column}`;
const JOINED = `SELECT call_id, min(started) AS started, coalesce(min(nullif(direction, 'internal')), 'internal') AS direction,
    ${["trunk", "caller_number", "caller_name", "dialled", "disposition"].map(first).join(", ")},
    json_group_array(json(devices) ORDER BY answered) AS devices, max(is_abandoned) AS is_abandoned,
    count(answered) > 0 AS is_answered, coalesce(max(ended) - min(answered), 0) AS billsec
  FROM results GROUP BY call_id`;

/** With several conditions, a server sends this many of the calls that meet any. */
const MOST_CANDIDATES = 20_000;

/**
 * One page of calls. Each server searches and sorts its own records, so that few of them cross the network.
 * @param {number} since Seconds since 1970.
 * @param {string[]} conditions On the columns of `cdr`. Each must hold for some record of the call, at any server.
 * @param {Values} parameters Those of the conditions.
 * @param {Omit<ListQuery, "query">} request
 */
export async function findCalls(since, conditions, parameters, { sort, descending, offset, limit }) {
  const [key, order] = Object.hasOwn(ORDERS, sort)
    ? [ORDERS[sort], descending ? "DESC" : "ASC"]
    : [ORDERS.started, "DESC"];
  const all = conditions.length ? conditions : ["1"];
  const page = await runSql(
    `SELECT call_id, started, ${order === "ASC" ? "min" : "max"}(key) AS best FROM results GROUP BY call_id
      HAVING ${all.map((_, index) => `max(met${index})`).join(" AND ")}
      ORDER BY best ${order}, call_id LIMIT ${limit} OFFSET ${offset}`,
    `SELECT call_id, call_started AS started, ${key} AS key, ${all.map((test, index) => `max(${test}) AS met${index}`).join(", ")}
      FROM cdr WHERE started > ${since} AND (${all.join(" OR ")}) GROUP BY call_started, call_id
      ORDER BY key ${order}, call_id LIMIT ${all.length > 1 ? MOST_CANDIDATES : offset + limit}`,
    parameters,
  );
  const ids = page.rows.map(([id]) => id);
  const earliest = Math.min(...page.rows.map(([, started]) => Number(started)));
  const found = ids.length ? rowsOf(await runSql(JOINED, PARTS, { ids: JSON.stringify(ids), earliest })) : [];
  return { rows: found.sort((a, b) => ids.indexOf(a.call_id) - ids.indexOf(b.call_id)), result: page };
}

/** @param {Call} call */
function answeredAt({ devices }) {
  const names = [...new Set(JSON.parse(devices).flat())];
  return names.length > 0 && `Answered at ${names.join(", ")}`;
}

/** @param {Call} call */
function outcome({ is_abandoned, is_answered, disposition }) {
  if (is_abandoned === "1") return badge("Abandoned in a queue", "warn");
  return is_answered === "1" ? badge("Answered", "good") : badge(capitalize(disposition.toLowerCase()), "warn");
}

/** @type {Column<Call>[]} */
export const CALL_COLUMNS = [
  { label: "Time", sort: "started", cell: ({ started }) => dateTime(started) },
  {
    label: "From",
    sort: "caller",
    cell: ({ caller_name, caller_number }) =>
      twoLines(caller_name || caller_number || "Unknown", caller_name && caller_number),
  },
  {
    label: "To",
    sort: "dialled",
    cell: (call) => twoLines(call.dialled, answeredAt(call)),
  },
  { label: "Direction", cell: ({ direction, trunk }) => twoLines(capitalize(direction), trunk) },
  { label: "Result", cell: outcome },
  { label: "Talk time", sort: "billsec", cell: ({ billsec }) => duration(billsec) },
];
