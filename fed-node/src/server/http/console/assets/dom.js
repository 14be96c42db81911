// Builds elements. Strings always become text nodes; nothing in the console parses HTML.

/** @import {ClusterEvent, SqlResult} from "./types.js" */
/** @typedef {Node | string | number | false | null | undefined} Child */
/** @typedef {Record<string, string | number | boolean | undefined>} Attributes */

const TOAST_MS = 6000;

/** @type {(children: Child[]) => Node[]} */
const nodes = (children) =>
  children
    .filter((child) => child || child === 0)
    .map((child) => (child instanceof Node ? child : new Text(String(child))));

/** @type {<E extends Element>(element: E, attributes: Attributes, children: Child[]) => E} */
const fill = (element, attributes, children) => {
  for (const [name, value] of Object.entries(attributes)) {
    if (value !== undefined && value !== false) element.setAttribute(name, String(value));
  }
  element.append(...nodes(children));
  return element;
};

/**
 * @template {keyof HTMLElementTagNameMap} Tag
 * @param {Tag} tag
 * @param {Attributes} [attributes]
 * @param {Child[]} children
 */
export const h = (tag, attributes = {}, ...children) => fill(document.createElement(tag), attributes, children);

/** @type {(tag: string, attributes: Attributes, ...children: Child[]) => SVGElement} */
export const svg = (tag, attributes, ...children) =>
  fill(document.createElementNS("http://www.w3.org/2000/svg", tag), attributes, children);

/**
 * Replaces the content only if it differs, which preserves focus and selection on live pages.
 * Event listeners are not compared, so they must not capture data that the markup lacks.
 * @param {Element} parent
 * @param {Child[]} children
 */
export function update(parent, ...children) {
  const [next, current] = [nodes(children), parent.childNodes];
  if (next.length !== current.length || next.some((node, index) => !node.isEqualNode(current[index]))) {
    parent.replaceChildren(...next);
  }
}

/** Loads the current page again. */
export const refresh = () => dispatchEvent(new Event("hashchange"));

/** @param {string} text */
export const capitalize = (text) => text.charAt(0).toUpperCase() + text.slice(1);

/** @param {string} name Such as `ring_timeout`. */
export const labelOf = (name) =>
  capitalize(
    name.replace(/[-_]/g, " ").replace(/\b(pin|smtp|tls|sip|iax2|did|uri|dns)\b/g, (word) => word.toUpperCase()),
  );

/** @type {(amount: number, noun: string) => string} */
export const count = (amount, noun) => `${amount.toLocaleString()} ${noun}${amount === 1 ? "" : "s"}`;

/** @type {(text: Child, tone?: string) => HTMLElement} */
export const badge = (text, tone = "") => h("span", { class: `badge ${tone}` }, text);

/** @type {(text: string, tone?: string) => HTMLElement} */
export const notice = (text, tone = "warn") =>
  h("p", { class: `notice ${tone}`, role: tone === "bad" ? "alert" : "status" }, text);

/** @param {unknown} error */
export const failure = (error) => notice(capitalize(error instanceof Error ? error.message : String(error)), "bad");

/** @type {(main: Child, detail: Child) => HTMLElement} */
export const twoLines = (main, detail) => h("div", {}, main, h("small", {}, detail));

/** @param {Child[]} children */
export const actions = (...children) => h("div", { class: "actions" }, ...children);

/** @type {(title: string, subtitle: string, ...controls: Child[]) => HTMLElement} */
export const heading = (title, subtitle, ...controls) =>
  h("header", {}, twoLines(h("h1", {}, title), subtitle), actions(...controls));

/** @type {(title: string, content: Child, ...controls: Child[]) => HTMLElement} */
export const card = (title, content, ...controls) =>
  h(
    "section",
    { class: "card", "aria-label": title },
    h("header", {}, h("h2", {}, title), actions(...controls)),
    content,
  );

/** @param {string} text */
export const empty = (text) => h("p", { class: "empty" }, text);

/** @param {[string, Child][]} entries Those without a value are omitted. */
export const facts = (entries) =>
  h("dl", {}, ...entries.flatMap(([name, value]) => (value ? [h("dt", {}, name), h("dd", {}, value)] : [])));

/** @param {HTMLElement} message */
export function toast(message) {
  document.querySelector(".toast")?.remove();
  message.classList.add("toast");
  document.body.append(message);
  setTimeout(() => message.remove(), TOAST_MS);
}

/**
 * A button that ignores clicks while its action runs, and reports the action's failure.
 * @param {string} label
 * @param {() => unknown} action
 * @param {Attributes} [attributes]
 */
export function button(label, action, attributes) {
  const element = h("button", { type: "button", ...attributes }, label);
  element.addEventListener("click", async () => {
    if (element.ariaBusy) return;
    element.ariaBusy = "true";
    try {
      await action();
    } catch (error) {
      toast(failure(error));
    }
    element.ariaBusy = null;
  });
  return element;
}

/**
 * @param {string[]} columns
 * @param {Child[][]} rows
 * @param {string} ifEmpty
 */
export function table(columns, rows, ifEmpty) {
  if (!rows.length) return empty(ifEmpty);
  /** @type {(tag: "th" | "td", cells: Child[]) => HTMLElement} */
  const row = (tag, cells) => h("tr", {}, ...cells.map((cell) => h(tag, {}, cell)));
  const body = h("tbody", {}, ...rows.map((cells) => row("td", cells)));
  return h("div", { class: "scroll" }, h("table", {}, h("thead", {}, row("th", columns)), body));
}

/**
 * A table with its first page of rows, and a button that appends the next page.
 * @param {string[]} columns
 * @param {(cursor: string) => Promise<{rows: Child[][], next: string}>} load The first and last cursors are empty.
 * @param {string} ifEmpty
 */
export async function pagedTable(columns, load, ifEmpty) {
  const element = h("div", { class: "card" });
  /** @type {Child[][]} */
  const loaded = [];
  /** @param {string} cursor */
  async function extend(cursor) {
    const { rows, next } = await load(cursor);
    loaded.push(...rows);
    element.replaceChildren(table(columns, loaded, ifEmpty));
    if (next) element.append(button("Show more", () => extend(next), { class: "more" }));
  }
  await extend("");
  return element;
}

/** @param {number} milliseconds */
function ago(milliseconds) {
  const minutes = Math.floor(milliseconds / 60_000);
  if (minutes < 1) return "just now";
  if (minutes < 120) return `${minutes} min ago`;
  return minutes < 48 * 60 ? `${Math.floor(minutes / 60)} h ago` : `${Math.floor(minutes / (24 * 60))} days ago`;
}

/**
 * @param {ClusterEvent[]} events
 * @param {string} ifEmpty
 */
export function timeline(events, ifEmpty) {
  const items = events.map(({ kind, text, why, ago_ms }) =>
    h(
      "li",
      { class: /down|lost|silent/.test(kind) ? "bad" : "info" },
      twoLines(text, why),
      h("small", {}, ago(ago_ms)),
    ),
  );
  return items.length ? h("ul", { class: "timeline" }, ...items) : empty(ifEmpty);
}

/**
 * Warnings about what a query result lacks.
 * @param {SqlResult} result
 */
export const omissions = ({ missing, truncated, rows }) => [
  ...missing.map(({ node, reason }) => notice(`No data from ${node}: ${reason}`)),
  truncated && notice(`Only the first ${count(rows.length, "row")} are shown.`),
];
