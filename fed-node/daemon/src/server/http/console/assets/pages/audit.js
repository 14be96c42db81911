// The audit log, newest entry first.

import { holds, listServers, read } from "../api.js";
import { badge, capitalize, dateTime, empty, h, heading } from "../dom.js";
import { listView, pageOf } from "../list.js";

/** @import {ListQuery, Page} from "../types.js" */
/**
 * @typedef {{who: string, who_id: string, via: number, at_unix: number, what: string[], result: string}} Entry
 * @typedef {{entries: Entry[], first: number, last: number}} AuditLog
 * @typedef {{time: number, who: string, server: string, what: string[], result: string}} Row
 */

const CHUNK = 1000;

/** @param {Page} page */
export async function auditPage({ root, query }) {
  root.append(heading("Audit log", "Who changed what, at any server"));
  /** @type {AuditLog} */
  const { first, last } = await read("audit", { limit: "1" });
  /** @type {{tokens: {id: string, name: string}[]}} */
  const { tokens } = holds("admin") ? await read("rpc/ListTokens", {}, {}) : { tokens: [] };
  const names = new Map([...tokens, ...(await listServers())].map(({ id, name }) => [String(id), name]));

  /** @type {(entry: Entry) => Row} */
  const row = ({ at_unix, who, who_id, via, what, result }) => ({
    time: at_unix,
    who: who === "local" ? "Local administrator" : `${capitalize(who)} ${names.get(who_id) ?? who_id}`,
    server: names.get(String(via)) ?? String(via),
    what,
    result,
  });

  /** @type {Row[]} */
  const rows = [];
  const oldest = Math.max(0, first - 1);
  /** The entries after this sequence number are loaded. */
  let loaded = last;

  /** @param {ListQuery} request A search or another order needs the whole log. */
  async function load(request) {
    const needsAll = request.query || request.sort;
    while (loaded > oldest && (needsAll || rows.length < request.offset + request.limit)) {
      const after = Math.max(oldest, loaded - CHUNK);
      /** @type {AuditLog} */
      const { entries } = await read("audit", { after: String(after), limit: String(loaded - after) });
      rows.push(...entries.reverse().map(row));
      loaded = after;
    }
    return { ...pageOf(rows, request), ...(!needsAll && { total: last - oldest }) };
  }

  const list = listView({
    name: "the audit log",
    columns: [
      { label: "Time", sort: "time", cell: ({ time }) => dateTime(time) },
      { label: "Who", sort: "who", cell: ({ who }) => who },
      { label: "Server", sort: "server", cell: ({ server }) => server },
      { label: "Change", sort: "what", cell: ({ what }) => h("div", {}, ...what.map((line) => h("div", {}, line))) },
      {
        label: "Result",
        sort: "result",
        cell: ({ result }) => badge(capitalize(result), { done: "good", refused: "bad" }[result]),
      },
    ],
    load,
    ifEmpty: empty("The audit log is empty."),
    address: query,
  });
  root.append(list.element);
  await list.reload();
}
