// Explains what a call would do, without placing it.

import { call } from "../api.js";
import { badge, capitalize, card, h, heading, notice, twoLines, update } from "../dom.js";
import { fieldset, form } from "../form.js";

/** @import {Page} from "../types.js" */
/**
 * @typedef {{device: string, node_name: string}} Target
 * @typedef {{outside: string, outside_context: string}} Outside
 * @typedef {Outside & {targets: Target[], timeout_s: number, on: string, after: number}} Stage
 * @typedef {{stages: Stage[], cause: {name: string, sip_status: number}, explanation: string[]}} Route
 */

/**
 * Whether a stage is a queue, a mailbox or the like. Its number and timeout are then internal.
 * @param {Stage} stage
 */
const isService = (stage) => stage.outside_context.startsWith("fed-");

/**
 * @param {Stage} stage
 * @param {string} [description] The stage's line of the explanation.
 */
function step(stage, description = "") {
  const { targets, outside, timeout_s, on, after } = stage;
  const phones = targets.map(({ device, node_name }) => badge(`${device} at ${node_name}`, "good"));
  const condition = on !== "always" && `if step ${after + 1} is ${on === "busy" ? "busy" : "not answered"}`;
  if (isService(stage)) return h("li", {}, twoLines(capitalize(description.replace(/^.*?: /, "")), condition));
  const action = outside ? `Continue at ${outside}` : h("span", {}, "Ring ", ...phones);
  return h("li", {}, twoLines(action, [timeout_s && `for ${timeout_s} s`, condition].filter(Boolean).join(", ")));
}

/** @param {Route} route */
function outcome({ stages, cause, explanation }) {
  const reason = `${cause.name} (SIP ${cause.sip_status})`;
  if (!stages.length) return notice(`The call is refused: ${reason}`);
  const descriptions = explanation.filter((line) => /^stage \d+, /.test(line));
  const steps = stages.map((stage, index) => step(stage, descriptions[index]));
  // A service as the only step cannot go unanswered.
  const canFail = stages.length > 1 || !isService(stages[0]);
  return h("ol", {}, ...steps, canFail && h("li", {}, twoLines("Otherwise the call ends", reason)));
}

/** @param {Page} page */
export function routePage({ root, query }) {
  const fields = fieldset(
    [
      { name: "dialled", label: "Dialled number", need: "required", input: { name: "dialled" } },
      { name: "caller_device", label: "Calling device", input: { name: "reference", of: ["device"] } },
      { name: "caller_number", label: "Caller ID" },
    ],
    Object.fromEntries(query),
  );
  const result = h("div", { class: "halves" });
  const question = form([fields.element], "Explain", async () => {
    update(result);
    /** @type {Route} */
    const route = await call("rpc/Route", fields.read());
    const reasons = h("ol", {}, ...route.explanation.map((line) => h("li", {}, line)));
    update(result, card("What happens", outcome(route)), card("Why", reasons));
  });
  root.append(
    heading("Route explainer", "See where a call would go. No phone rings"),
    h("div", { class: "card" }, question),
    result,
  );
  if (query.has("dialled")) question.requestSubmit();
}
