// Forms and dialogs, generated from field descriptions.

import { control } from "./controls.js";
import { actions, button, capitalize, collapsed, failure, h, notice, toast, update } from "./dom.js";
import { fieldLabel } from "./objects.js";

/** @import {Child} from "./dom.js" */
/** @import {Field, Problem, Values} from "./types.js" */

/** @type {Record<string, string>} By `input`. The node's help for these describes a syntax that their controls hide. */
const HELP = {
  audio: "WAV, MP3, M4A, Ogg or one of Asterisk's formats; at most 5 minutes and 6 MB",
  hours: "With no day selected it is always open. A period may continue past midnight",
  key: "Where each key leads",
};

let nextId = 0;

/**
 * @param {Field} field
 * @param {unknown} value
 */
function labelled(field, value) {
  const [id, required] = [`field-${nextId++}`, field.need === "required"];
  const help = h("small", { id: `${id}-help` }, HELP[field.input?.name ?? ""] ?? field.help);
  const error = h("small", { id: `${id}-error`, class: "bad message" });
  const attributes = { id, "aria-describedby": `${error.id} ${help.id}`, "aria-required": required && "true" };
  const { element: input, read } = control(field, value, attributes);
  const label = h("label", { for: id, class: required && "required" }, fieldLabel(field));
  const element = h("div", { class: `field ${field.type ?? "text"}` }, label, input, error, help);
  /** @param {string} why Empty if the field is valid. */
  function mark(why) {
    update(error, capitalize(why));
    for (const input of element.querySelectorAll("input, select, textarea")) input.ariaInvalid = why ? "true" : null;
    if (why) element.closest("details")?.setAttribute("open", "");
  }
  return { field, element, read, mark };
}

/**
 * The inputs for some fields. The advanced ones are collapsed.
 * @param {Field[]} fields
 * @param {Values} [values]
 */
export function fieldset(fields, values = {}) {
  const inputs = fields.map((field) => labelled(field, values[field.name]));
  /** @param {boolean} advanced */
  const grid = (advanced) =>
    h(
      "div",
      { class: "fields" },
      ...inputs.filter(({ field }) => (field.need === "advanced") === advanced).map(({ element }) => element),
    );
  const more = fields.some(({ need }) => need === "advanced") && collapsed("Advanced", grid(true));
  const element = h("div", {}, grid(false), more);

  /** The values, and what is malformed or missing. Clears the errors that are shown. */
  function collect() {
    /** @type {{values: Values, problems: Problem[]}} */
    const found = { values: {}, problems: [] };
    for (const { field, read, mark } of inputs) {
      mark("");
      try {
        const value = (found.values[field.name] = read());
        if (field.need === "required" && String(value ?? "") === "") throw new Error("this is required");
      } catch (error) {
        found.problems.push({ field: field.name, why: /** @type {Error} */ (error).message });
      }
    }
    return found;
  }

  /**
   * Shows each problem beside its field, and returns the error that names them all.
   * @param {Problem[]} problems
   */
  function reject(problems) {
    const place = (/** @type {Problem} */ problem) => fields.findIndex(({ name }) => name === problem.field);
    const lines = problems
      .sort((a, b) => place(a) - place(b))
      .map(({ field, why }) => {
        const input = inputs.find((input) => input.field.name === field);
        input?.mark(why);
        return input ? `${fieldLabel(input.field)}: ${why}` : capitalize(why);
      });
    /** @type {HTMLElement | null} */ (element.querySelector("[aria-invalid]"))?.focus();
    return new Error(lines.join("\n"));
  }

  /** The values; throws if any is malformed or missing. */
  function read() {
    const { values, problems } = collect();
    if (problems.length) throw reject(problems);
    return values;
  }
  return { element, collect, reject, read };
}

/**
 * A form that keeps its input and shows the error if `submit` fails.
 * @param {Child[]} content
 * @param {string} verb
 * @param {() => Promise<void>} submit
 * @param {Child[]} otherButtons
 */
export function form(content, verb, submit, ...otherButtons) {
  const [errors, confirm] = [h("div"), h("button", { class: "primary" }, verb)];
  const element = h("form", {}, ...content, h("footer", {}, errors, actions(...otherButtons, confirm)));
  element.addEventListener("submit", async (event) => {
    event.preventDefault();
    if (confirm.ariaBusy) return;
    confirm.ariaBusy = "true";
    update(errors);
    await submit().catch((error) => update(errors, failure(error)));
    confirm.ariaBusy = null;
  });
  return element;
}

/**
 * @param {string} title
 * @param {(close: () => void) => Child[]} content
 */
export function openDialog(title, content) {
  const dialog = h("dialog", { "aria-label": title });
  update(dialog, h("h2", {}, title), ...content(() => dialog.close()));
  dialog.addEventListener("close", () => dialog.remove());
  document.body.appendChild(dialog).showModal();
  return dialog;
}

/**
 * A dialog that asks before it discards what was entered.
 * @param {string} title
 * @param {Child[]} content
 * @param {string} verb
 * @param {() => Promise<string>} submit Returns the success message.
 */
export function openForm(title, content, verb, submit) {
  let isEdited = false;
  const cancel = () => (!isEdited || confirm("Discard what you have entered?")) && dialog.close();
  async function finish() {
    toast(notice(await submit(), "good"));
    dialog.close();
  }
  const dialog = openDialog(title, () => [form(content, verb, finish, button("Cancel", cancel))]);
  const scope = new AbortController();
  const { signal } = scope;
  for (const name of ["input", "change"]) dialog.addEventListener(name, () => (isEdited = true));
  dialog.addEventListener("close", () => scope.abort());
  /** @param {Event} event */
  function dismiss(event) {
    event.preventDefault();
    cancel();
  }
  // Browsers let a page veto `cancel` only once in a row, so the key is handled before it.
  dialog.addEventListener("keydown", (event) => event.key === "Escape" && !event.defaultPrevented && dismiss(event));
  dialog.addEventListener("cancel", (event) => event.target === dialog && dismiss(event));
  addEventListener("beforeunload", (event) => isEdited && event.preventDefault(), { signal });
  return dialog;
}

/**
 * Asks before a destructive action.
 * @param {string} verb
 * @param {string} object
 * @param {Child} consequence
 * @param {() => Promise<string>} submit Returns the success message.
 */
export function openConfirmation(verb, object, consequence, submit) {
  openForm(`${verb} ${object}?`, [h("p", {}, consequence)], verb, submit).classList.add("destructive");
}
