// The input that each description of a field gets.

import { button, h, update } from "./dom.js";
import { display, fieldLabel } from "./objects.js";
import { picker } from "./picker.js";
import { soundInput } from "./sound-input.js";
import { suggestionsFor } from "./suggestions.js";
import { weekEditor } from "./week-editor.js";

/** @import {Attributes} from "./dom.js" */
/** @import {Control, Field} from "./types.js" */
/** @typedef {(field: Field, value: unknown, attributes: Attributes) => Control} Factory */

const MENU_KEYS = [..."1234567890*#"];
const STRONG_LENGTH = 12;
/** For the callers of a blocklist, which can have 120,000. */
const MOST_INPUTS = 400;

/** 100 random bits, without characters that look alike. */
function randomPassword() {
  const alphabet = "abcdefghijkmnpqrstuvwxyz23456789";
  return Array.from(crypto.getRandomValues(new Uint8Array(20)), (byte) => alphabet[byte % alphabet.length]).join("");
}

/** @param {string} password */
const isWeak = (password) =>
  password.length < STRONG_LENGTH || new Set(password).size < 7 || /^\d+$|12345|qwert|passwor/i.test(password);

/** @type {(value: unknown, attributes: Attributes) => Attributes} */
const textAttributes = (value, attributes) => ({
  type: "text",
  value: String(value ?? ""),
  autocomplete: "off",
  autocapitalize: "off",
  spellcheck: "false",
  ...attributes,
});

/** @type {Factory} */
function text(field, value, attributes) {
  const [suggest, all] = [suggestionsFor(field.input), textAttributes(value, attributes)];
  const plain = h("input", all);
  const { element, input } = suggest
    ? picker({ ...all, placeholder: all.placeholder || "Type to search" }, suggest)
    : { element: plain, input: plain };
  return { element, read: () => (input.value === value ? value : input.value.trim()) || undefined };
}

/** @type {(choices: string[], value: unknown, attributes: Attributes) => Control} */
function select(choices, value, attributes) {
  const current = String(value ?? "");
  const options = [...new Set([...choices, current])].map((key) => new Option(key || "–", key, false, key === current));
  const element = h("select", attributes, ...options);
  return { element, read: () => element.value || undefined };
}

/** @type {Factory} */
function choice(field, value, attributes) {
  const hasDefault = typeof field.default === "string" && field.default;
  return select([...(hasDefault ? [] : [""]), ...(field.input?.of ?? [])], value ?? (hasDefault || ""), attributes);
}

/** @type {Factory} */
function menuKey(_field, value, attributes) {
  const [key, ...to] = String(value).split("=");
  const keys = select(MENU_KEYS, key, { "aria-label": `Digit of ${attributes["aria-label"]}` });
  const destination = text({ name: "to", input: { name: "destination" } }, to.join("="), attributes);
  return {
    element: h("div", { class: "joined key" }, keys.element, destination.element),
    read: () => destination.read() && `${keys.read()}=${destination.read()}`,
  };
}

/** @type {Record<string, Factory>} By `input`, for a text or an item of a list. */
const INPUTS = { choice, key: menuKey, audio: (_field, value, attributes) => soundInput(value, attributes) };

/** @type {Factory} */
const single = (field, value, attributes) => (INPUTS[field.input?.name ?? ""] ?? text)(field, value, attributes);

/** @type {Record<string, Factory>} By `type`. */
const TYPES = {
  integer(field, value, attributes) {
    const element = h("input", textAttributes(value, { ...attributes, inputmode: "numeric" }));
    element.placeholder = display(field.default);
    function read() {
      const typed = element.value.trim();
      if (!/^\d{0,15}$/.test(typed)) throw new Error("write a whole number");
      return typed ? Number(typed) : undefined;
    }
    return { element, read };
  },

  boolean(_field, value, attributes) {
    const element = h("input", { ...attributes, type: "checkbox", checked: Boolean(value) });
    return { element, read: () => element.checked };
  },

  switch: (field, value, attributes) => TYPES.boolean(field, value, { ...attributes, role: "switch" }),

  /** A stored secret arrives redacted, and is sent back like that unless it is replaced or removed. */
  secret(field, value, attributes) {
    const secret = { type: "password", autocomplete: "new-password", placeholder: Boolean(value) && "Unchanged" };
    const input = h("input", textAttributes("", { ...attributes, ...secret }));
    const remove = h("input", { type: "checkbox", "aria-label": `Remove ${fieldLabel(field)}` });
    const element = h(
      "div",
      { class: "joined" },
      input,
      Boolean(value) && h("label", { class: "joined" }, remove, "Remove"),
    );
    return { element, read: () => input.value || (value && !remove.checked ? value : undefined) };
  },

  /** Visible, because the administrator copies it into a phone. */
  password(_field, value, attributes) {
    const warning = h("small", { id: `${attributes.id}-warning`, class: "warn message", role: "status" });
    const described = { ...attributes, "aria-describedby": `${attributes["aria-describedby"]} ${warning.id}` };
    const input = h("input", textAttributes(value, described));
    const advice = `This password is weak: scanners guess such passwords, and then call at your cost. Use Generate.`;
    input.addEventListener("input", () => update(warning, input.value && isWeak(input.value) && advice));
    function generate() {
      input.value = randomPassword();
      input.dispatchEvent(new Event("input", { bubbles: true }));
    }
    const element = h("div", {}, h("div", { class: "joined" }, input, button("Generate", generate)), warning);
    return { element, read: () => input.value || undefined };
  },

  /** One input per item, and always an empty one for the next. */
  list(field, value, attributes) {
    if (field.input?.name === "hours") return weekEditor(value, { ...attributes, "aria-label": fieldLabel(field) });
    if (field.name === "caller" && Array.isArray(value) && value.length > MOST_INPUTS) {
      const summary = `${value.length.toLocaleString()} entries. To change them, import a file.`;
      return { element: h("input", textAttributes(summary, { ...attributes, readonly: true })), read: () => value };
    }
    const element = h("div", { class: `items ${field.input?.name}` });
    /** @type {Control[]} */
    const items = [];
    const read = () => items.map((item) => item.read()).filter(Boolean);
    const freeKey = () => MENU_KEYS.find((key) => !read().some((item) => String(item).startsWith(`${key}=`))) ?? "1";
    /** @param {unknown} [item] */
    function add(item = field.input?.name === "key" ? `${freeKey()}=` : "") {
      const place = items.length + 1;
      const later = { id: `${attributes.id}-${place}`, placeholder: "Add another", "aria-required": undefined };
      const name = place > 1 ? `${fieldLabel(field)} ${place}` : fieldLabel(field);
      items.push(single(field, item, { ...attributes, ...(place > 1 && later), "aria-label": name }));
      element.append(items[place - 1].element);
    }
    (Array.isArray(value) ? value : []).forEach((item) => add(item));
    add();
    for (const name of ["input", "change"]) element.addEventListener(name, () => items.at(-1)?.read() && add());
    return { element, read };
  },

  map(_field, value, attributes) {
    const lines = Object.entries(value ?? {}).map(([key, text]) => `${key} = ${text}`);
    const element = h("textarea", { ...attributes, rows: 6, placeholder: "name = value", spellcheck: "false" });
    element.value = lines.join("\n");
    function read() {
      const entries = new Map();
      for (const line of element.value.split("\n").filter((line) => line.trim())) {
        const [key, ...rest] = line.split("=");
        if (!rest.length || entries.has(key.trim())) {
          throw new Error(`check "${line}". Write each name once, as name = value`);
        }
        entries.set(key.trim(), rest.join("=").trim());
      }
      return Object.fromEntries(entries);
    }
    return { element, read };
  },
};

/** @type {Factory} A control's `read` throws if its input is malformed. */
export const control = (field, value, attributes) => (TYPES[field.type ?? ""] ?? single)(field, value, attributes);
