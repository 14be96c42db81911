// The calls in progress at all servers.

import { call, holds, rowsOf, runSql } from "../api.js";
import { actions, badge, button, count, empty, h, heading, omissions, refresh, twoLines, update } from "../dom.js";
import { fieldset, openConfirmation, openForm } from "../form.js";
import { listView, pageOf } from "../list.js";
import { poll } from "../poll.js";

/** @import {Column} from "../list.js" */
/** @import {Page} from "../types.js" */
/** @typedef {Record<string, string>} Call */

const MOST_CALLS = 10_000;
const CALLS = `SELECT caller_name, caller_number, callee_name, coalesce(callee_number, dialled) AS callee_number,
  caller_node, callee_node, state, started, channel_id FROM calls ORDER BY started, call_id`;

/** @type {(name: string, number: string) => HTMLElement} */
const party = (name, number) => twoLines(name || number || "Unknown", name && number);

/** @param {Call[]} calls */
function hangUp(calls) {
  const parties = calls
    .slice(0, 3)
    .map((each) => `from ${each.caller_number || "an unknown number"} to ${each.callee_number}`);
  const consequence = `This ends the call ${parties.join(", ")}${calls.length > parties.length ? ", and more" : ""}.`;
  openConfirmation("Hang up", count(calls.length, "call"), consequence, async () => {
    for (const { caller_node, channel_id } of calls) {
      // A call may have ended by itself.
      await call("hangup", { node: caller_node, channel: channel_id }).catch((error) =>
        error.status === 404 ? undefined : Promise.reject(error),
      );
    }
    refresh();
    return `Ended ${count(calls.length, "call")}.`;
  });
}

/** @type {Column<Call>[]} */
const COLUMNS = [
  { label: "From", sort: "caller_number", cell: (row) => party(row.caller_name, row.caller_number) },
  { label: "To", sort: "callee_number", cell: (row) => party(row.callee_name, row.callee_number) },
  {
    label: "Servers",
    sort: "caller_node",
    cell: (row) => [...new Set([row.caller_node, row.callee_node])].filter(Boolean).join(" → "),
  },
  {
    label: "State",
    sort: "state",
    cell: ({ state }) => (state === "up" ? badge("Connected", "good") : badge("Ringing", "warn")),
  },
  { label: "Started", sort: "started", cell: ({ started }) => new Date(Number(started) * 1000).toLocaleTimeString() },
  {
    label: "",
    cell: (row) =>
      holds("operator") &&
      actions(button("Hang up", () => hangUp([row]), { class: "danger", "data-channel": row.channel_id })),
  },
];

function placeCall() {
  const fields = fieldset([
    {
      name: "from",
      need: "required",
      help: "The user whose phone rings first",
      input: { name: "reference", of: ["user"] },
    },
    { name: "to", need: "required", help: "The number to dial when that phone answers", input: { name: "dialled" } },
  ]);
  openForm("Place a call", [fields.element], "Call", async () => {
    await call("calls", fields.read());
    return "The call was placed.";
  });
}

/** @param {Page} page */
export function callsPage({ root, signal, query }) {
  const missing = h("div");
  /** @type {Call[]} */
  let calls = [];
  const list = listView({
    name: "calls",
    columns: COLUMNS,
    load: async (request) => pageOf(calls, request),
    ifEmpty: empty("No calls right now."),
    address: query,
    key: (row) => `${row.caller_node} ${row.channel_id}`,
    bulk: holds("operator")
      ? [{ label: "Hang up selected", danger: true, run: async (_, rows) => hangUp(await rows()) }]
      : [],
  });
  async function load() {
    const result = await runSql(CALLS, "", undefined, MOST_CALLS);
    calls = rowsOf(result);
    update(missing, ...omissions(result));
    await list.reload();
  }
  const place = holds("operator") && button("Place a call", placeCall, { class: "primary" });
  root.append(
    heading("Live calls", "Calls in progress at all servers", place),
    poll(signal, load),
    missing,
    list.element,
  );
}
