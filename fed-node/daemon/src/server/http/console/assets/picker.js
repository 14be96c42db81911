// A text input with a list of suggestions: the ARIA combobox pattern. Text that is not in the list is allowed.

import { h } from "./dom.js";

/** @import {Attributes} from "./dom.js" */
/** @typedef {{value: string, title: string, detail?: string}} Suggestion */

/**
 * @param {Attributes} attributes Of the input; they include its id.
 * @param {(typed: string) => Promise<Suggestion[]>} suggest
 */
export function picker(attributes, suggest) {
  const list = h("ul", { id: `${attributes.id}-options`, role: "listbox", hidden: true, tabindex: -1 });
  const input = h("input", {
    ...attributes,
    role: "combobox",
    "aria-autocomplete": "list",
    "aria-controls": list.id,
    "aria-expanded": "false",
  });
  /** @type {Suggestion[]} */
  let shown = [];
  let [active, request] = [-1, 0];

  /** @param {number} index */
  function activate(index) {
    active = index;
    Array.from(list.children).forEach((option, at) => (option.ariaSelected = String(at === index)));
    input.setAttribute("aria-activedescendant", list.children[index]?.id ?? "");
    list.children[index]?.scrollIntoView({ block: "nearest" });
  }

  /** @param {Suggestion[]} suggestions */
  function show(suggestions) {
    request++;
    shown = suggestions;
    list.replaceChildren(
      ...shown.map(({ title, detail }, index) => {
        const option = h("li", { id: `${list.id}-${index}`, role: "option" }, title, h("small", {}, detail));
        option.addEventListener("click", () => pick(index));
        return option;
      }),
    );
    list.hidden = !shown.length;
    input.ariaExpanded = String(!list.hidden);
    activate(-1);
    if (!list.hidden) list.scrollIntoView({ block: "nearest" });
  }

  /** @param {number} index */
  function pick(index) {
    input.value = shown[index].value;
    show([]);
    input.dispatchEvent(new Event("change", { bubbles: true }));
  }

  /** @param {string} typed */
  async function open(typed) {
    const own = ++request;
    // The field is usable without suggestions.
    const suggestions = await suggest(typed.trim()).catch(() => []);
    if (own === request && document.activeElement === input) show(suggestions);
  }

  input.addEventListener("input", () => open(input.value));
  input.addEventListener("click", () => open(""));
  input.addEventListener("blur", () => show([]));
  // Keeps the focus in the input.
  list.addEventListener("mousedown", (event) => event.preventDefault());
  input.addEventListener("keydown", (event) => {
    const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
    if (step && list.hidden) open("");
    else if (step) activate(step > 0 ? (active + 1) % shown.length : (active > 0 ? active : shown.length) - 1);
    else if (event.key === "Enter" && active >= 0) pick(active);
    else if (event.key === "Escape" && !list.hidden) show([]);
    else return;
    event.preventDefault();
  });
  return { element: h("div", { class: "picker" }, input, list), input };
}
