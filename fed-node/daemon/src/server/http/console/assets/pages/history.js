// The finished calls at all servers.

import { CALL_COLUMNS, findCalls, OUTCOMES } from "../call-records.js";
import { button, capitalize, download, empty, h, heading, notice, toast, update } from "../dom.js";
import { listView } from "../list.js";

/** @import {ListQuery, Page} from "../types.js" */

const DAY_S = 86_400;
const PERIODS = {
  1: "Last 24 hours",
  7: "Last 7 days",
  30: "Last 30 days",
  36500: "All calls",
  dates: "Between dates",
};
const SEARCHED =
  "fold(concat_ws(' ', caller_number, caller_name, caller_device, dialled, callee_device, trunk, direction))";
const EXPORTED = [
  ...["call_id", "direction", "trunk", "caller_number", "caller_name", "dialled", "outcome", "billsec", "answered_by"],
  ...["spoke_last", "talk_seconds", "end_cause", "joined_into"],
];
const [EXPORT_PAGE, MOST_EXPORTED] = [1000, 20_000];

/** @type {(text: string) => string} A spreadsheet must not evaluate a caller's name. */
const cell = (text) => `"${/^[\s=+@-]/.test(text) ? "'" : ""}${text.replaceAll('"', '""')}"`;

/** @type {(date: string, time: string) => number} Seconds since 1970 on this browser's clock; 0 without a date. */
const secondsAt = (date, time) => new Date(`${date}T${time}`).getTime() / 1000 || 0;

/** @param {Page} page */
export async function historyPage({ root, query }) {
  /** @type {<E extends HTMLInputElement | HTMLSelectElement>(name: string, element: E, initial?: string) => E} */
  const filter = (name, element, initial = "") => {
    element.value = query.get(name) ?? initial;
    element.addEventListener("change", () => {
      query.set(name, element.value);
      query.delete("offset");
      history.replaceState(null, "", `#/history?${query}`);
      showDates();
      list.restart();
    });
    return element;
  };
  const periods = Object.entries(PERIODS).map(([days, text]) => new Option(text, days));
  const outcomes = Object.keys(OUTCOMES).map((name) => new Option(capitalize(name), name));
  const period = filter("days", h("select", { "aria-label": "Period" }, ...periods), "7");
  const from = filter("from", h("input", { type: "date", "aria-label": "First day" }));
  const to = filter("to", h("input", { type: "date", "aria-label": "Last day" }));
  const anyResult = new Option("Any result", "");
  const outcome = filter("outcome", h("select", { "aria-label": "Result" }, anyResult, ...outcomes.reverse()));
  const showDates = () => (from.hidden = to.hidden = period.value !== "dates");
  const missing = h("div");

  /** @param {ListQuery} request */
  async function load(request) {
    const words = request.query.split(/\s+/).filter(Boolean);
    const last = secondsAt(to.value, "23:59:59");
    const span =
      period.value === "dates"
        ? { since: secondsAt(from.value, "00:00") - 1, until: last && last + 1 }
        : { since: Math.floor(Date.now() / 1000) - Number(period.value) * DAY_S };
    const conditions = words.map((_, index) => `instr(${SEARCHED}, fold(:word${index})) > 0`);
    const parameters = Object.fromEntries(words.map((word, index) => [`word${index}`, word]));
    const found = await findCalls({ ...span, outcome: outcome.value, conditions, parameters }, request);
    update(missing, ...found.omitted);
    return found;
  }

  async function exportCalls() {
    /** @type {Map<string, string[]>} A call that ends meanwhile moves the others to later pages. */
    const lines = new Map([["", ["started", ...EXPORTED]]]);
    for (let offset = 0, more = true; more; offset += EXPORT_PAGE) {
      if (offset === MOST_EXPORTED) {
        toast(
          notice(`Only the latest ${MOST_EXPORTED.toLocaleString()} calls were exported. Choose a shorter period.`),
        );
        break;
      }
      const { rows, hasMore } = await load({
        query: list.input.value,
        sort: "",
        descending: true,
        offset,
        limit: EXPORT_PAGE,
      });
      for (const call of rows) {
        const started = new Date(Number(call.started) * 1000).toISOString();
        /** @type {Record<string, string>} */
        const all = { ...call, outcome: call.call_outcome, answered_by: call.callee_device || call.answered_by };
        lines.set(call.call_id, [started, ...EXPORTED.map((name) => all[name])]);
      }
      more = hasMore;
    }
    const text = Array.from(lines.values(), (line) => `${line.map(cell).join(",")}\r\n`);
    // The byte order mark makes spreadsheets read UTF-8.
    download(new Blob(["\uFEFF", ...text], { type: "text/csv" }), "calls.csv");
  }

  const ifEmpty = empty("No such calls were recorded in this period. Asterisk records none if cdr.conf has enable=no.");
  const list = listView({ name: "calls", columns: CALL_COLUMNS, load, ifEmpty, address: query });
  const controls = [period, from, to, outcome, button("Export", exportCalls)];
  showDates();
  root.append(heading("Call history", "Search by name, number, device or trunk", ...controls), missing, list.element);
  await list.reload();
}
