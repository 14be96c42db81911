// Forms and dialogs, generated from field descriptions.

import { actions, button, failure, h, labelOf, notice, toast, update } from "./dom.js";
import { soundInput } from "./sound-input.js";

/** @import {Child} from "./dom.js" */
/** @import {Values} from "./types.js" */

/**
 * @typedef {object} Field
 * @property {string} name
 * @property {string} [type] text (the default), integer, boolean, list, map, secret, password or audio.
 * @property {string} [label]
 * @property {string} [help]
 * @property {string} [placeholder]
 * @property {boolean} [required]
 * @property {Record<string, string>} [choices] Labels by value.
 * @property {(typed: string) => Promise<HTMLOptionElement[]>} [suggest]
 */

/** @typedef {{element: HTMLElement, read: () => unknown}} Control An empty input reads as undefined. */

let nextId = 0;

/** @type {(field: Field, value: unknown, id: string) => HTMLInputElement} */
const input = (field, value, id) =>
  h("input", {
    id,
    type: field.type === "integer" ? "number" : field.type === "secret" ? "password" : "text",
    min: field.type === "integer" && 0,
    value: String(value ?? ""),
    required: field.required,
    placeholder: field.placeholder,
    list: field.suggest && `${id}-suggestions`,
    autocomplete: field.type === "secret" ? "new-password" : "off",
    spellcheck: "false",
  });

/** 100 random bits, without characters that look alike. */
function randomPassword() {
  const alphabet = "abcdefghijkmnpqrstuvwxyz23456789";
  return Array.from(crypto.getRandomValues(new Uint8Array(20)), (byte) => alphabet[byte % alphabet.length]).join("");
}

/** @type {Record<string, (field: Field, value: unknown, id: string) => Control>} */
const CONTROLS = {
  audio: soundInput,

  text(field, value, id) {
    const element = input(field, value, id);
    const typed = () => (field.type === "secret" ? element.value : element.value.trim());
    return { element, read: () => (element.value === value ? value : typed() || undefined) };
  },

  integer(field, value, id) {
    const element = input(field, value, id);
    return { element, read: () => (element.value ? element.valueAsNumber : undefined) };
  },

  boolean(_field, value, id) {
    const element = h("input", { id, type: "checkbox", checked: Boolean(value) });
    return { element, read: () => element.checked };
  },

  choice(field, value, id) {
    const options = Object.entries(field.choices ?? {}).map(
      ([key, text]) => new Option(text, key, false, key === value),
    );
    const element = h("select", { id }, ...options);
    return { element, read: () => element.value };
  },

  /** Visible, because the administrator copies it into a phone. */
  password(field, value, id) {
    const text = input(field, value, id);
    const generate = button("Generate", () => (text.value = randomPassword()));
    return { element: h("div", { class: "joined" }, text, generate), read: () => text.value || undefined };
  },

  /** One input per item, and always an empty one for the next. */
  list(field, value, id) {
    const element = h("div", { class: "items" });
    const texts = () => Array.from(element.querySelectorAll("input"), (item) => item.value.trim());
    /** @param {string} text */
    function add(text) {
      const item = input(field, text, id);
      if (element.children.length) {
        item.removeAttribute("id");
        item.placeholder = "Add another";
        item.ariaLabel = `${field.label ?? labelOf(field.name)} ${element.children.length + 1}`;
      }
      element.append(item);
    }
    [...(Array.isArray(value) ? value : []), ""].forEach(add);
    element.addEventListener("input", () => texts().at(-1) && add(""));
    return { element, read: () => texts().filter(Boolean) };
  },

  map(field, value, id) {
    const lines = Object.entries(value ?? {}).map(([key, text]) => `${key} = ${text}`);
    const element = h("textarea", { id, rows: 6, placeholder: "name = value", spellcheck: "false" }, lines.join("\n"));
    function read() {
      const entries = new Map();
      for (const line of element.value.split("\n").filter((line) => line.trim())) {
        const [key, ...rest] = line.split("=");
        if (!rest.length || entries.has(key.trim())) {
          throw new Error(`${labelOf(field.name)}: check "${line}". Write each name once, as name = value.`);
        }
        entries.set(key.trim(), rest.join("=").trim());
      }
      return Object.fromEntries(entries);
    }
    return { element, read };
  },
};

/**
 * @param {Field} field
 * @param {unknown} value
 * @returns {Control}
 */
function labelled(field, value) {
  const [id, type] = [`field-${nextId++}`, field.choices ? "choice" : (field.type ?? "text")];
  const control = (CONTROLS[type] ?? CONTROLS.text)(field, value, id);
  const label = h("label", { for: id }, field.label ?? labelOf(field.name));
  const element = h("div", { class: `field ${type}` }, label, control.element, h("small", {}, field.help));
  const { suggest } = field;
  if (suggest) {
    const list = element.appendChild(h("datalist", { id: `${id}-suggestions` }));
    for (const name of ["focusin", "input"]) {
      element.addEventListener(name, async ({ target }) => {
        // The field is usable without suggestions.
        if (target instanceof HTMLInputElement) update(list, ...(await suggest(target.value).catch(() => [])));
      });
    }
  }
  return { element, read: control.read };
}

/**
 * @param {Field[]} fields
 * @param {Values} [values]
 * @returns {{element: HTMLElement, read: () => Values}}
 */
export function fieldset(fields, values = {}) {
  const controls = fields.map((field) => labelled(field, values[field.name]));
  return {
    element: h("div", { class: "fields" }, ...controls.map(({ element }) => element)),
    read: () => Object.fromEntries(fields.map(({ name }, index) => [name, controls[index].read()])),
  };
}

/** @type {(title: string, ...content: Child[]) => HTMLElement} */
export const collapsed = (title, ...content) => h("details", {}, h("summary", {}, title), ...content);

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
    if (confirm.disabled) return;
    confirm.disabled = true;
    update(errors);
    await submit().catch((error) => update(errors, failure(error)));
    confirm.disabled = false;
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
 * @param {string} title
 * @param {Child[]} content
 * @param {string} verb
 * @param {() => Promise<string>} submit Returns the success message.
 */
export function openForm(title, content, verb, submit) {
  return openDialog(title, (close) => {
    async function finish() {
      toast(notice(await submit(), "good"));
      close();
    }
    return [form(content, verb, finish, button("Cancel", close))];
  });
}

/**
 * Asks before a destructive action.
 * @param {string} verb
 * @param {string} object
 * @param {string} consequence
 * @param {() => Promise<string>} submit Returns the success message.
 */
export function openConfirmation(verb, object, consequence, submit) {
  openForm(`${verb} ${object}?`, [h("p", {}, consequence)], verb, submit).classList.add("destructive");
}
