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
const PARTS = `SELECT *, (SELECT max(is_origin) FROM cdr WHERE cdr.call_id = c.call_id) AS is_origin FROM cdr_calls c
  WHERE started IN (SELECT value FROM json_each(:times)) AND call_id IN (SELECT value FROM json_each(:ids))`;
/** @param {string} column */
const first = (column) =>
  `json_group_array(${column} ORDER BY is_origin DESC) FILTER (WHERE ${column} IS NOT NULL) ->> 0 AS ${column}`;
const JOINED = `SELECT call_id, min(started) AS started, coalesce(min(nullif(direction, 'internal')), 'internal') AS direction,
    ${["trunk", "caller_number", "caller_name", "dialled", "callee_device", "disposition"].map(first).join(", ")},
    count(answered) > 0 AS is_answered, coalesce(max(ended) - min(answered), 0) AS billsec
  FROM results GROUP BY call_id`;

/**
 * One page of calls. Each server searches and sorts its own records, so that only a page of them crosses the network.
 * @param {string} condition On the columns of `cdr`.
 * @param {Values} parameters Those of the condition.
 * @param {Omit<ListQuery, "query">} request
 */
export async function findCalls(condition, parameters, { sort, descending, offset, limit }) {
  const [key, order] = Object.hasOwn(ORDERS, sort)
    ? [ORDERS[sort], descending ? "DESC" : "ASC"]
    : [ORDERS.started, "DESC"];
  const page = await runSql(
    `SELECT call_id, started, ${order === "ASC" ? "min" : "max"}(key) AS best FROM results GROUP BY call_id
      ORDER BY best ${order}, call_id LIMIT ${limit} OFFSET ${offset}`,
    `SELECT call_id, call_started AS started, ${key} AS key FROM cdr WHERE ${condition} GROUP BY call_started, call_id
      ORDER BY key ${order}, call_id LIMIT ${offset + limit}`,
    parameters,
  );
  const [ids, times] = [0, 1].map((column) => page.rows.map((row) => row[column]));
  const found = ids.length
    ? rowsOf(await runSql(JOINED, PARTS, { ids: JSON.stringify(ids), times: JSON.stringify(times) }))
    : [];
  return { rows: found.sort((a, b) => ids.indexOf(a.call_id) - ids.indexOf(b.call_id)), result: page };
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
    cell: (call) => twoLines(call.dialled, call.callee_device && `Answered at ${call.callee_device}`),
  },
  { label: "Direction", cell: ({ direction, trunk }) => twoLines(capitalize(direction), trunk) },
  {
    label: "Result",
    cell: (call) =>
      call.is_answered === "1" ? badge("Answered", "good") : badge(capitalize(call.disposition.toLowerCase()), "warn"),
  },
  { label: "Talk time", sort: "billsec", cell: ({ billsec }) => duration(billsec) },
];
