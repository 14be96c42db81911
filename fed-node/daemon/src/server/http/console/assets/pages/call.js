// The story of one call: its steps at all servers, the quality of its legs, and its recordings.

import { call, holds } from "../api.js";
import { outcomeBadge } from "../call-records.js";
import { card, dateTime, heading, notice, playButton, table } from "../dom.js";

/** @import {Page} from "../types.js" */
/**
 * @typedef {object} Story
 * @property {string} call_id
 * @property {string} outcome
 * @property {{at_unix_ms: number, node: string, text: string}[]} steps
 * @property {{node: string, to: string, received: number, lost: number, jitter_ms: number, rtt_ms: number}[]} legs
 * @property {string[]} recordings
 * @property {{node: string, reason: string}[]} missing
 */

/** @param {string} id */
async function recording(id) {
  const parts = [];
  let offset = 0;
  do {
    /** @type {{wav: string, next: number}} */
    const { wav, next } = await call(`recordings/${encodeURIComponent(id)}?offset=${offset}`);
    parts.push(Uint8Array.from(atob(wav), (byte) => byte.charCodeAt(0)));
    offset = next;
  } while (offset);
  return new Blob(parts, { type: "audio/wav" });
}

/**
 * @param {Page} page
 * @param {string} id
 */
export async function callPage({ root }, id) {
  /** @type {Story} */
  const { call_id, outcome, steps, legs, recordings, missing } = await call(`calls/${encodeURIComponent(id)}`);
  const stepRows = steps.map(({ at_unix_ms, node, text }) => [new Date(at_unix_ms).toLocaleTimeString(), node, text]);
  const legRows = legs.map(({ node, to, received, lost, jitter_ms, rtt_ms }) => [
    node,
    to,
    `${((100 * lost) / (received + lost || 1)).toFixed(1)} %`,
    `${jitter_ms} ms`,
    rtt_ms > 0 && `${rtt_ms} ms`,
  ]);
  const recordingRows = recordings.map((id) => [
    id,
    holds("admin") ? playButton(() => recording(id), id) : "Only an admin can play it",
  ]);
  const started = steps.length ? `${dateTime(steps[0].at_unix_ms / 1000)} · ` : "";
  root.append(
    heading("Call", `${started}${call_id}`, outcomeBadge(outcome)),
    ...missing.map(({ node, reason }) => notice(`No data from ${node}: ${reason}`)),
    card("What happened", table(["Time", "Server", "Step"], stepRows, "No server has stored the steps of this call.")),
    card(
      "Audio quality",
      table(["Server", "Leg to", "Loss", "Jitter", "Round trip"], legRows, "No leg lasted six seconds."),
    ),
    card("Recordings", table(["Id", ""], recordingRows, "The call was not recorded.")),
  );
}
