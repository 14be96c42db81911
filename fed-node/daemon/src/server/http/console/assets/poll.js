// Keeps live views current.

import { failure, h, update } from "./dom.js";

const INTERVAL_MS = 2000;
const MAX_INTERVAL_MS = 15_000;

/**
 * Runs `load` now and repeatedly while the tab is visible. Returns an element that shows its current error.
 * @param {AbortSignal} signal
 * @param {() => Promise<void>} load
 * @param {number} intervalMs
 */
export function poll(signal, load, intervalMs = INTERVAL_MS) {
  const errors = h("div", { class: "poll-error" });
  async function run() {
    if (signal.aborted) return;
    if (document.hidden) {
      document.addEventListener("visibilitychange", run, { once: true, signal });
      return;
    }
    const started = performance.now();
    await load().then(
      () => update(errors),
      (error) => update(errors, failure(error)),
    );
    // Slow requests are repeated less often, so that open consoles do not keep a loaded node busy.
    setTimeout(run, Math.min(MAX_INTERVAL_MS, intervalMs + 3 * (performance.now() - started)));
  }
  run();
  return errors;
}
