// Runs read-only SQL over all servers.

import { holds, runSql } from "../api.js";
import { button, card, collapsed, count, h, heading, omissions, table, update } from "../dom.js";
import { form } from "../form.js";

/** @import {Page} from "../types.js" */

const EXAMPLES = [
  { title: "Phones per server", sql: "SELECT node, count(*) AS phones FROM bindings WHERE live GROUP BY node" },
  {
    title: "Offline devices",
    sql: "SELECT id, user FROM devices\nWHERE id NOT IN (SELECT device FROM bindings WHERE live)",
  },
  {
    title: "Calls of the last day",
    role: "operator",
    sql: `SELECT datetime(started, 'unixepoch') AS utc, node, caller_number, dialled, billsec, disposition
FROM cdr WHERE started > unixepoch() - 86400 ORDER BY started DESC`,
  },
];
const SCHEMA = `SELECT t.name, t.help, group_concat(c.name, ', ')
  FROM tables t JOIN columns c ON c.table_name = t.name GROUP BY t.name`;

// The editors outlive the page, so that a query survives a visit to another one.
const editor = h("textarea", { rows: 6, required: true, spellcheck: "false", "aria-label": "Query" }, EXAMPLES[0].sql);
const mapEditor = h("textarea", { rows: 3, spellcheck: "false", "aria-label": "Map query" });

/** @param {Page} page */
export async function sqlPage({ root }) {
  const [output, schema] = [h("div"), h("div", { class: "schema" })];

  async function run() {
    update(output);
    const started = performance.now();
    const result = await runSql(editor.value, mapEditor.value.trim());
    const summary = `${count(result.rows.length, "row")} in ${Math.round(performance.now() - started)} ms`;
    const rows = result.rows.map((row) => row.map((value) => value ?? h("small", {}, "NULL")));
    update(
      output,
      ...omissions(result),
      card("Result", table(result.columns, rows, "No rows."), h("small", {}, summary)),
    );
  }

  /** @param {string} sql */
  function runExample(sql) {
    [editor.value, mapEditor.value] = [sql, ""];
    query.requestSubmit();
  }

  const examples = EXAMPLES.filter(({ role }) => holds(role ?? "reader")).map(({ title, sql }) =>
    button(title, () => runExample(sql)),
  );
  const map = collapsed(
    "Map-reduce",
    h("small", {}, 'Runs at every server. The query above reads its rows from "results".'),
    mapEditor,
  );
  map.toggleAttribute("open", Boolean(mapEditor.value));
  const query = form([editor, map], "Run", run, ...examples);
  query.addEventListener("keydown", (event) => {
    if (event.key === "Enter" && (event.ctrlKey || event.metaKey)) query.requestSubmit();
  });
  root.append(
    heading("SQL", "Query all servers like one read-only SQLite database. Ctrl+Enter runs the query"),
    h("div", { class: "split" }, h("div", { class: "card" }, query), card("Tables", schema)),
    output,
  );
  const { rows } = await runSql(SCHEMA);
  update(schema, ...rows.map(([name, help, columns]) => collapsed(String(name), h("small", {}, help), columns)));
}
