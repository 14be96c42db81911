// The overview's findings, and its cards for the test calls and for the warnings of `doctor`.

import { call, holds } from "./api.js";
import { badge, button, capitalize, card, dateTime, empty, failure, h, notice, table, update } from "./dom.js";

/** @import {CallCheck, DoctorReport, Findings} from "./types.js" */

/** Each request makes the servers inspect their Asterisk. */
export const FINDINGS_INTERVAL_MS = 10_000;

/** @param {boolean | null | undefined} result */
const mark = (result) => (typeof result === "boolean" ? badge(result ? "OK" : "Failed", result ? "good" : "bad") : "–");

/** @type {(cause: string, remedy: string, isFailure: boolean) => HTMLElement} */
const problem = (cause, remedy, isFailure) =>
  notice(`${capitalize(cause)}. Fix: ${remedy}`, isFailure ? "bad" : "warn");

/** @param {CallCheck} check */
function results({ unix_ms, calls, servers, problems }) {
  if (!Number(unix_ms)) return [empty("No test calls have been placed yet.")];
  const callRows = calls.map(({ from, to, signalling, audio_out, audio_back, keys, delay_ms }) => [
    `${from} → ${to}`,
    ...[signalling, audio_out, audio_back, keys].map(mark),
    typeof delay_ms === "number" ? `${delay_ms} ms` : "–",
  ]);
  const serverRows = servers.map((of) => [of.name, ...[of.bridge, of.sound, of.queue, of.mailbox].map(mark)]);
  return [
    h("small", {}, `Tested on ${dateTime(Number(unix_ms) / 1000)}`),
    ...problems.map(({ cause, remedy, is_failure }) => problem(cause, remedy, is_failure)),
    calls.length > 0 && table(["Call", "Signalling", "Audio out", "Audio back", "Keys", "Delay"], callRows, ""),
    table(["Server", "Bridge", "Sound", "Queue", "Mailbox"], serverRows, "No server has an Asterisk."),
  ];
}

/** @type {(nodes: string[]) => Promise<Findings>} Those of the named servers, or of all. */
export const listFindings = (nodes) => call("rpc/ListFindings", { nodes });

/** @param {Findings["findings"]} findings */
const simulation = (findings) => findings.find(({ check, subject }) => check === "calls" && subject === "simulated");

/**
 * The problems among the findings.
 * @param {Findings} reply
 */
export function findingNotices({ findings }) {
  const problems = findings
    .filter(({ grade }) => ["warn", "fail"].includes(grade))
    .map(({ node, seen, remedy, grade }) => problem(node ? `at ${node}, ${seen}` : seen, remedy, grade === "fail"));
  const simulated = simulation(findings);
  return simulated ? [notice(`${simulated.seen}.`, "info"), ...problems] : problems;
}

export function callCheckCard() {
  const content = h("div");
  /** @param {Promise<CallCheck>} check */
  const show = async (check) => update(content, ...(await check.then(results, (error) => [failure(error)])));
  const start = button("Test now", () => show(call("checks/calls", {})));
  async function load() {
    await show(call("checks/calls"));
    /** @type {Findings} */
    const { findings } = await listFindings([]).catch(() => ({ findings: [] }));
    if (!simulation(findings)) return;
    start.remove();
    update(content, empty("Simulated: test calls need real Asterisks."));
  }
  load();
  return card("Test calls", content, holds("operator") && start);
}

/** It is not polled, because `doctor` measures the disk and compares the replicas. */
export function warningsCard() {
  const content = h("div", {}, empty("Checking…"));
  /** @param {DoctorReport} report */
  function warnings({ checks }) {
    const found = checks.filter(({ grade }) => ["warn", "fail"].includes(grade));
    const notices = found.map(({ check, seen, mend, grade }) => problem(`${check}: ${seen}`, mend, grade === "fail"));
    return notices.length ? notices : [empty("None at this server.")];
  }
  /** @type {Promise<DoctorReport>} */
  const report = call("doctor");
  report.then(warnings, (error) => [failure(error)]).then((shown) => update(content, ...shown));
  return card("Warnings", content);
}
