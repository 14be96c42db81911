// The audit log, newest entry first.

import { holds, listServers, read } from "../api.js";
import { badge, capitalize, h, heading, pagedTable } from "../dom.js";

/** @import {Page} from "../types.js" */
/**
 * @typedef {{who: string, who_id: string, via: number, at_unix: number, what: string[], result: string}} Entry
 * @typedef {{entries: Entry[], first: number, last: number}} AuditLog
 */

const PAGE_SIZE = 50;

/** @param {Page} page */
export async function auditPage({ root }) {
  root.append(heading("Audit log", "Who changed what, at any server"));
  /** @type {AuditLog} */
  const { first, last } = await read("audit", { limit: "1" });
  /** @type {{tokens: {id: string, name: string}[]}} */
  const { tokens } = holds("admin") ? await read("rpc/ListTokens", {}, {}) : { tokens: [] };
  const servers = await listServers();
  const names = new Map([...tokens, ...servers].map(({ id, name }) => [String(id), name]));

  /** @param {Entry} entry */
  const row = ({ at_unix, who, who_id, via, what, result }) => [
    new Date(at_unix * 1000).toLocaleString(),
    who === "local" ? "Local administrator" : `${capitalize(who)} ${names.get(who_id) ?? who_id}`,
    names.get(String(via)) ?? via,
    h("div", {}, ...what.map((line) => h("div", {}, line))),
    badge(capitalize(result), { done: "good", refused: "bad" }[result]),
  ];

  /** @param {string} cursor The sequence number of the newest entry to load. */
  async function load(cursor) {
    const newest = Number(cursor || last);
    const after = Math.max(0, first - 1, newest - PAGE_SIZE);
    /** @type {AuditLog} */
    const { entries } = await read("audit", { after: String(after), limit: String(newest - after) });
    return { rows: entries.reverse().map(row), next: after >= Math.max(1, first) ? String(after) : "" };
  }

  root.append(await pagedTable(["Time", "Who", "Server", "Change", "Result"], load, "The audit log is empty."));
}
