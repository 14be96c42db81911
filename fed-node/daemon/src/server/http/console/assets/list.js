// A list with search, sorting, pages and actions on the selected rows.

import { actions, button, failure, fold, h, tableRow, update } from "./dom.js";

/** @import {Child} from "./dom.js" */
/** @import {Listing, ListQuery} from "./types.js" */

/**
 * @template Row
 * @typedef {{label: string, sort?: string, cell: (row: Row) => Child}} Column
 */
/**
 * @template Row
 * @typedef {{label: string, danger?: boolean, run: (amount: number, rows: () => Promise<Row[]>) => unknown}} BulkAction
 */
/**
 * @template Row
 * @typedef {object} ListOptions
 * @property {string} name What the rows are, such as "users".
 * @property {Column<Row>[]} columns
 * @property {(request: ListQuery) => Promise<Listing<Row>>} load
 * @property {Child} ifEmpty
 * @property {URLSearchParams} [address] The query of the page's address, which then keeps the search and the order.
 * @property {(row: Row) => string} [key] Needed for bulk actions.
 * @property {BulkAction<Row>[]} [bulk]
 * @property {number} [pageSize]
 */

const LARGEST_PAGE = 1000;

/**
 * Searches and sorts rows that the browser has.
 * @template {Record<string, unknown>} Row
 * @param {Row[]} rows
 * @param {ListQuery} request
 * @returns {Listing<Row>}
 */
export function pageOf(rows, { query, sort, descending, offset, limit }) {
  const words = fold(query).split(/\s+/).filter(Boolean);
  const hasWords = (/** @type {string} */ text) => words.every((word) => text.includes(word));
  const found = rows.filter((row) => !words.length || hasWords(fold(Object.values(row).join(" "))));
  const { compare } = new Intl.Collator(undefined, { numeric: true });
  if (sort) found.sort((a, b) => compare(String(a[sort]), String(b[sort])) * (descending ? -1 : 1));
  return { total: found.length, rows: found.slice(offset, offset + limit) };
}

/**
 * @template Row
 * @param {ListOptions<Row>} options
 */
export function listView({ name, columns, load, ifEmpty, address, key = () => "", bulk = [], pageSize = 50 }) {
  /** @type {ListQuery} */
  let request = {
    query: address?.get("q") ?? "",
    sort: address?.get("sort") ?? "",
    descending: address?.get("order") === "descending",
    offset: Number(address?.get("offset")) || 0,
    limit: pageSize,
  };
  /** @type {Listing<Row>} */
  let shown = { rows: [] };
  /** @type {Map<string, Row>} */
  const selected = new Map();
  let isAllSelected = false;

  const input = h("input", {
    type: "search",
    "aria-label": `Search ${name}`,
    placeholder: "Search",
    value: request.query,
  });
  const selectPage = h("input", { type: "checkbox", "aria-label": "Select this page" });
  const headers = columns.map(({ label, sort }) => {
    const reorder = () => change({ sort, descending: request.sort === sort && !request.descending, offset: 0 });
    return h("th", { class: sort && "sortable" }, sort ? button(label, reorder, { class: "link" }) : label);
  });
  const [body, message, position, bar] = [
    h("tbody"),
    h("div"),
    h("small", { role: "status" }),
    h("div", { class: "bulk" }),
  ];
  const head = h("thead", {}, h("tr", {}, bulk.length > 0 && h("th", { class: "sortable" }, selectPage), ...headers));
  const grid = h("div", { class: "scroll", hidden: true }, h("table", {}, head, body));
  const previous = button("Previous", () => change({ offset: Math.max(0, request.offset - pageSize) }));
  const next = button("Next", () => change({ offset: request.offset + pageSize }));
  const pager = h("footer", { class: "pager", hidden: true }, position, actions(previous, next));
  const element = h("div", { class: "card list" }, input, bar, grid, message, pager);

  /** Every row that matches the search. */
  async function loadAll() {
    const [all, { query }] = [/** @type {Map<string, Row>} */ (new Map()), request];
    for (let offset = 0; ; offset += LARGEST_PAGE) {
      const { rows } = await load({ query, sort: "", descending: false, offset, limit: LARGEST_PAGE });
      rows.forEach((row) => all.set(key(row), row));
      if (rows.length < LARGEST_PAGE) return [...all.values()];
    }
  }

  const amount = () => (isAllSelected ? (shown.total ?? 0) : selected.size);
  const [summary, selectAll] = [h("strong", { role: "status" }), button("", () => select(shown.rows, true, true))];
  const chosen = () => (isAllSelected ? loadAll() : Promise.resolve([...selected.values()]));
  const buttons = bulk.map(({ label, danger, run }) =>
    button(label, () => run(amount(), chosen), { class: danger && "danger" }),
  );
  bar.append(summary, selectAll, actions(...buttons));

  /** @type {(rows: Row[], isSelected: boolean, all?: boolean) => void} */
  function select(rows, isSelected, all = false) {
    if (isAllSelected) shown.rows.forEach((row) => selected.set(key(row), row));
    rows.forEach((row) => (isSelected ? selected.set(key(row), row) : selected.delete(key(row))));
    isAllSelected = all;
    showSelection();
  }

  function showSelection() {
    const isSelected = (/** @type {Row} */ row) => isAllSelected || selected.has(key(row));
    body.querySelectorAll("input").forEach((box, index) => (box.checked = isSelected(shown.rows[index])));
    selectPage.checked = shown.rows.length > 0 && shown.rows.every(isSelected);
    bar.hidden = !amount();
    update(summary, `${amount().toLocaleString()} selected`);
    selectAll.hidden = amount() >= (shown.total ?? 0);
    update(selectAll, `Select all ${shown.total?.toLocaleString()}`);
  }

  function draw() {
    const [{ rows, total, hasMore }, { query, sort, descending, offset }] = [shown, request];
    const labels = [...(bulk.length ? [""] : []), ...columns.map(({ label }) => label)];
    /** @param {Row} row */
    const cells = (row) => [
      ...(bulk.length ? [h("input", { type: "checkbox", "aria-label": `Select ${key(row)}` })] : []),
      ...columns.map(({ cell }) => cell(row)),
    ];
    update(body, ...rows.map((row) => tableRow(labels, cells(row))));
    update(message, !rows.length && (query ? h("p", { class: "empty" }, `Nothing matches "${query}".`) : ifEmpty));
    columns.forEach((column, index) => {
      headers[index].ariaSort = column.sort === sort ? (descending ? "descending" : "ascending") : null;
    });
    const range = `${(offset + 1).toLocaleString()}–${(offset + rows.length).toLocaleString()}`;
    update(position, rows.length > 0 && (total === undefined ? range : `${range} of ${total.toLocaleString()}`));
    previous.disabled = !offset;
    next.disabled = total === undefined ? !(hasMore ?? rows.length >= pageSize) : offset + pageSize >= total;
    previous.hidden = next.hidden = previous.disabled && next.disabled;
    grid.hidden = !rows.length;
    pager.hidden = !rows.length && !offset;
    showSelection();
  }

  /** One request at a time: what changes meanwhile is loaded next, so results never arrive out of order. */
  async function reload() {
    if (element.ariaBusy) return;
    element.ariaBusy = "true";
    let sent;
    while (sent !== request) {
      sent = request;
      try {
        const listing = await load(sent);
        if (sent !== request) continue;
        // The last page is gone, for example after a deletion.
        if (!listing.rows.length && sent.offset && listing.total !== undefined) request = { ...sent, offset: 0 };
        shown = listing;
        draw();
      } catch (error) {
        update(message, failure(error));
      }
    }
    element.ariaBusy = null;
  }

  /** @param {Partial<ListQuery>} difference */
  function change(difference) {
    request = { ...request, ...difference };
    const { query, sort, descending, offset } = request;
    const kept = { q: query, sort, order: descending ? "descending" : "", offset: offset ? String(offset) : "" };
    if (address) {
      for (const [name, value] of Object.entries(kept)) {
        if (value) address.set(name, value);
        else address.delete(name);
      }
      history.replaceState(null, "", `${location.hash.split("?")[0]}?${address}`);
    }
    return reload();
  }

  input.addEventListener("input", () => {
    // An action must not reach rows that the new search hides.
    selected.clear();
    isAllSelected = false;
    showSelection();
    change({ query: input.value, offset: 0 });
  });
  selectPage.addEventListener("change", () => {
    const isSelected = selectPage.checked;
    if (!isSelected) selected.clear();
    select(shown.rows, isSelected);
  });
  body.addEventListener("change", ({ target }) => {
    const index = Array.from(body.querySelectorAll("input")).findIndex((box) => box === target);
    if (target instanceof HTMLInputElement) select([shown.rows[index]], target.checked);
  });
  bar.hidden = true;
  return { element, reload, input, restart: () => change({ offset: 0 }) };
}
