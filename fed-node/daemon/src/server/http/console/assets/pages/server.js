// One server: its state, its findings, its phones and calls, and what to do when it is dead.

import { call, getStatus, listServers, rowsOf, runSql } from "../api.js";
import { findingNotices, FINDINGS_INTERVAL_MS, listFindings } from "../checks.js";
import {
  ago,
  badge,
  capitalize,
  card,
  count,
  empty,
  facts,
  h,
  heading,
  link,
  manualLink,
  omissions,
  table,
  update,
} from "../dom.js";
import { liveCard } from "../live-cards.js";
import { objectLink } from "../objects.js";
import { poll } from "../poll.js";
import { isDead, nameOf, roleOf, stateOf } from "../servers.js";

/** @import {Child} from "../dom.js" */
/** @import {Member, Page, Status} from "../types.js" */

const MOST_ROWS = 25;
const PHONES = "SELECT device, user, user_agent FROM bindings WHERE node = :name AND live ORDER BY device";
const CALLS = `SELECT coalesce(nullif(caller_name, ''), caller_number) AS caller, caller_node, callee_node,
    coalesce(nullif(callee_name, ''), callee_number, dialled) AS callee
  FROM calls WHERE :name IN (caller_node, callee_node) ORDER BY started, call_id`;

/** @type {Record<string, string>} */
const ROLES = {
  leader: "Leader: it orders all changes",
  voter: "Voter: it counts towards the quorum",
  learner: "Learner: it has a replica, but no vote",
  edge: "Edge: it has no replica and no vote",
};

/** @param {string} text */
const code = (text) => h("code", {}, text);

/**
 * @param {Member} member
 * @param {Status} status
 */
function remedies({ state }, { quorum }) {
  /** @type {Child[][]} */
  const steps =
    state === "asterisk_down"
      ? [
          ["On that server, check ", code("systemctl status asterisk"), " and start Asterisk if it has stopped."],
          ["If Asterisk runs, ", code("fed-node doctor"), " there names the cause."],
        ]
      : [
          ["Check that the server is on, and that the other servers reach its node address."],
          ["On that server, check ", code("systemctl status fed-node"), " and ", code("fed-node doctor"), "."],
          quorum
            ? ["If it is lost for good, ", manualLink("administration/replace-a-server.md", "replace it"), "."]
            : ["There is no quorum here, so this server may be the one that is cut off. Look from another one."],
        ];
  return card(
    "What to do",
    h("ol", {}, ...steps.map((step) => h("li", {}, ...step))),
    manualLink("administration/server-failures.md", "What happens to calls"),
  );
}

/** @param {Member} member */
async function details(member) {
  const [status, servers] = await Promise.all([getStatus(), listServers()]);
  const now = status.members.find(({ id }) => id === member.id);
  if (!now) throw new Error(`${nameOf(member)} has left the federation.`);
  const [server, role] = [servers.find(({ id }) => id === member.id), roleOf(now, status)];
  /** @type {{nodes: {id: number, about?: {version: string}}[]}} */
  const { nodes } = now.heard ? await call("rpc/Nodes", {}) : { nodes: [] };
  const since = now.since && !now.since.at_least && `Changed ${ago(now.since.ago_ms)}`;
  const rows = facts([
    ["State", h("div", {}, badge(...stateOf(now, server)), since && h("small", {}, since))],
    ["Problem", now.asterisk?.trouble],
    ["Role", ROLES[role] ?? capitalize(role)],
    ["fed-node", nodes.find(({ id }) => id === member.id)?.about?.version],
    ["Asterisk", now.asterisk_version],
    ["Phones", !isDead(now) && server?.bindings.toLocaleString()],
    ["SIP address", server?.sip_address],
    ["Node address", server?.peer_address],
    ["API address", server?.client_address],
    ["Zone", server?.zone],
  ]);
  return { advice: isDead(now) && remedies(now, status), rows };
}

/** @param {string} name */
async function problems(name) {
  const [reply, { members }] = await Promise.all([listFindings([name]), getStatus()]);
  const [notices, passed] = [findingNotices(reply), reply.findings.filter(({ grade }) => grade === "ok")];
  if (notices.length) return notices;
  // A node whose Asterisk is down still reports what had worked until then.
  if (members.some((member) => member.name === name && isDead(member))) {
    return [empty("Nothing is checked until the server works again.")];
  }
  if (passed.length) return [empty(`No problem found; ${count(passed.length, "check")} passed.`)];
  return [empty("Nothing was checked. ", capitalize(reply.findings[0]?.seen ?? ""))];
}

/**
 * @param {string} sql
 * @param {string} name
 * @param {string[]} columns
 * @param {(row: Record<string, string>) => Child[]} cells
 * @param {string} ifEmpty
 */
async function rowsAt(sql, name, columns, cells, ifEmpty) {
  const result = await runSql(sql, "", { name }, MOST_ROWS);
  const isUnknown = result.missing.some(({ node }) => node === name) && !result.rows.length;
  return [...omissions(result), !isUnknown && table(columns, rowsOf(result).map(cells), ifEmpty)];
}

/** @param {string} name */
const phones = (name) =>
  rowsAt(
    PHONES,
    name,
    ["Device", "Model"],
    (row) => [link(objectLink("user", row.user), row.device), row.user_agent],
    "No phone is online here.",
  );

/** @param {string} name */
const calls = (name) =>
  rowsAt(
    CALLS,
    name,
    ["From", "To", "Servers"],
    (row) => [row.caller, row.callee, [...new Set([row.caller_node, row.callee_node])].filter(Boolean).join(" → ")],
    "No calls right now.",
  );

/** @type {(page: Page, name: string) => Promise<void>} */
export async function serverPage({ root, signal }, name) {
  const member = (await getStatus()).members.find((member) => nameOf(member) === name);
  if (!member) throw new Error(`There is no server ${name}.`);
  const [advice, summary, findings] = [h("div"), h("div"), h("div", {}, empty("Checking…"))];
  async function loadDetails() {
    const loaded = await details(/** @type {Member} */ (member));
    update(advice, loaded.advice);
    update(summary, loaded.rows);
  }
  const loadFindings = async () => update(findings, ...(await problems(name)));
  root.append(
    heading(name, "Server", link(`#/events?node=${member.id}`, "Its events")),
    poll(signal, loadDetails),
    advice,
    card("Details", summary),
    card("Findings", h("div", {}, poll(signal, loadFindings, FINDINGS_INTERVAL_MS), findings)),
    h(
      "div",
      { class: "halves" },
      liveCard(signal, "Phones", () => phones(name)),
      liveCard(signal, "Calls", () => calls(name), link("#/calls", "All calls")),
    ),
  );
}
