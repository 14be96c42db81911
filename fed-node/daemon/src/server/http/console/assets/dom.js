// Builds elements. Strings always become text nodes; nothing in the console parses HTML.

import { manualPageOf } from "./manual.js";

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
export const labelOf = (name) => capitalize(name.replace(/[-_]/g, " "));

/** @param {string} text Returned in lower case and without accents, for searches. */
export const fold = (text) => text.normalize("NFD").replace(/\p{M}/gu, "").toLowerCase().replaceAll("ß", "ss");

/** @param {string | number} seconds Since 1970. */
export const dateTime = (seconds) => new Date(Number(seconds) * 1000).toLocaleString();

/** @param {string | number} seconds */
export const duration = (seconds) =>
  `${Math.floor(Number(seconds) / 60)}:${String(Number(seconds) % 60).padStart(2, "0")}`;

/** @type {(href: string, ...text: Child[]) => HTMLElement} */
export const link = (href, ...text) => h("a", { href }, ...text);

/** @type {(page: string, text: string) => HTMLElement} Opens in another tab, so that a form keeps its input. */
export const manualLink = (page, text) => h("a", { href: `/manual/${page}`, target: "_blank" }, text);

/** @type {(title: string, ...content: Child[]) => HTMLElement} */
export const collapsed = (title, ...content) => h("details", {}, h("summary", {}, title), ...content);

/** @type {(amount: number, noun: string) => string} */
export const count = (amount, noun) => `${amount.toLocaleString()} ${noun}${amount === 1 ? "" : "s"}`;

/** @type {(text: Child, tone?: string) => HTMLElement} */
export const badge = (text, tone = "") => h("span", { class: `badge ${tone}` }, text);

/** @type {(text: Child, tone?: string) => HTMLElement} */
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
  h(
    "header",
    {},
    twoLines(h("h1", {}, title), subtitle),
    actions(manualLink(manualPageOf(location.hash), "Help"), ...controls),
  );

/** @type {(title: string, content: Child, ...controls: Child[]) => HTMLElement} */
export const card = (title, content, ...controls) =>
  h(
    "section",
    { class: "card", "aria-label": title },
    h("header", {}, h("h2", {}, title), actions(...controls)),
    content,
  );

/** @param {Child[]} text */
export const empty = (...text) => h("p", { class: "empty" }, ...text);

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
 * At phone width a row becomes a block, in which each cell shows the name of its column.
 * @type {(columns: string[], cells: Child[]) => HTMLElement}
 */
export const tableRow = (columns, cells) =>
  h("tr", {}, ...cells.map((cell, index) => h("td", { "data-label": columns[index] || undefined }, cell)));

/**
 * @param {string[]} columns
 * @param {Child[][]} rows
 * @param {string} ifEmpty
 */
export function table(columns, rows, ifEmpty) {
  if (!rows.length) return empty(ifEmpty);
  const head = h("thead", {}, h("tr", {}, ...columns.map((name) => h("th", {}, name))));
  const body = h("tbody", {}, ...rows.map((cells) => tableRow(columns, cells)));
  return h("div", { class: "scroll" }, h("table", {}, head, body));
}

/** @type {(content: Blob, name: string) => void} */
export function download(content, name) {
  const href = URL.createObjectURL(content);
  h("a", { href, download: name }).click();
  URL.revokeObjectURL(href);
}

/**
 * A button that loads a WAV file and is then replaced by a player.
 * @param {() => Promise<{wav: string} | Blob>} load The file, or its content in Base64.
 * @param {string} id Identifies the audio; see `update`.
 */
export function playButton(load, id) {
  async function play() {
    const file = await load();
    const src = file instanceof Blob ? URL.createObjectURL(file) : `data:audio/wav;base64,${file.wav}`;
    const player = h("audio", { controls: true, autoplay: true, src });
    if (file instanceof Blob) addEventListener("hashchange", () => URL.revokeObjectURL(src), { once: true });
    element.replaceWith(player);
    player.focus();
  }
  const element = button("Play", play, { "data-audio": id });
  return element;
}

/** @param {number} milliseconds */
export function ago(milliseconds) {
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
