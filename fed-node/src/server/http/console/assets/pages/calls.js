// The calls in progress at all servers.

import { call, holds, runSql } from "../api.js";
import { actions, badge, button, h, heading, omissions, table, twoLines, update } from "../dom.js";
import { fieldset, openConfirmation, openForm } from "../form.js";
import { poll } from "../poll.js";
import { suggestUsers } from "../record-forms.js";

/** @import {Page, SqlResult} from "../types.js" */

const COLUMNS = ["From", "To", "Servers", "State", "Started", ""];
const CALLS = `SELECT caller_name, caller_number, callee_name, coalesce(callee_number, dialled),
  caller_node, callee_node, state, started, channel_id FROM calls ORDER BY started, call_id`;

/** @type {(name: string, number: string) => HTMLElement} */
const party = (name, number) => twoLines(name || number || "Unknown", name && number);

/** @param {SqlResult["rows"][number]} values */
function row(values) {
  const [fromName, from, toName, to, node, toNode, state, started, channel] = values.map((value) => `${value ?? ""}`);
  const hangUp = () =>
    openConfirmation(
      "Hang up",
      "this call",
      `This ends the call from ${from || "an unknown number"} to ${to}.`,
      async () => {
        await call("hangup", { node, channel });
        return "The call was ended.";
      },
    );
  return [
    party(fromName, from),
    party(toName, to),
    toNode && toNode !== node ? `${node} → ${toNode}` : node,
    state === "up" ? badge("Connected", "good") : badge("Ringing", "warn"),
    new Date(Number(started) * 1000).toLocaleTimeString(),
    holds("operator") && actions(button("Hang up", hangUp, { class: "danger", "data-channel": channel })),
  ];
}

function placeCall() {
  const fields = fieldset([
    { name: "from", required: true, help: "The user whose phone rings first", suggest: suggestUsers },
    { name: "to", required: true, help: "The number to dial when that phone answers" },
  ]);
  openForm("Place a call", [fields.element], "Call", async () => {
    await call("calls", fields.read());
    return "The call was placed.";
  });
}

/** @param {Page} page */
export function callsPage({ root, signal }) {
  const list = h("div", { class: "card" });
  async function load() {
    const result = await runSql(CALLS);
    update(list, ...omissions(result), table(COLUMNS, result.rows.map(row), "No calls right now."));
  }
  const place = holds("operator") && button("Place a call", placeCall, { class: "primary" });
  root.append(heading("Live calls", "Calls in progress at all servers", place), poll(signal, load), list);
}
