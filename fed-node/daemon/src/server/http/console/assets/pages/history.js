// The finished calls at all servers.

import { CALL_COLUMNS, findCalls } from "../call-records.js";
import { empty, h, heading, omissions, update } from "../dom.js";
import { listView } from "../list.js";

/** @import {ListQuery, Page} from "../types.js" */

const DAY_S = 86_400;
const PERIODS = { 1: "Last 24 hours", 7: "Last 7 days", 30: "Last 30 days", 36500: "All calls" };
const SEARCHED =
  "fold(concat_ws(' ', caller_number, caller_name, caller_device, dialled, callee_device, trunk, direction))";

/** @param {Page} page */
export async function historyPage({ root, query }) {
  const options = Object.entries(PERIODS).map(([days, text]) => new Option(text, days));
  const [period, missing] = [h("select", { "aria-label": "Period" }, ...options), h("div")];
  period.value = query.get("days") ?? "7";
  period.addEventListener("change", () => {
    query.set("days", period.value);
    query.delete("offset");
    location.hash = `#/history?${query}`;
  });

  /** @param {ListQuery} request */
  async function load(request) {
    const words = request.query.split(/\s+/).filter(Boolean);
    const { rows, result } = await findCalls(
      Math.floor(Date.now() / 1000) - Number(period.value) * DAY_S,
      words.map((_, index) => `instr(${SEARCHED}, fold(:word${index})) > 0`),
      Object.fromEntries(words.map((word, index) => [`word${index}`, word])),
      request,
    );
    update(missing, ...omissions(result));
    return { rows };
  }

  const ifEmpty = empty("No calls were recorded in this period. Asterisk records none if cdr.conf has enable=no.");
  const list = listView({ name: "calls", columns: CALL_COLUMNS, load, ifEmpty, address: query });
  root.append(heading("Call history", "Search by name, number, device or trunk", period), missing, list.element);
  await list.reload();
}
