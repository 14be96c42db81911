// Import with a preview, and export.

import { ApiError, exportOf, holds, importInto, listKinds } from "../api.js";
import { actions, button, capitalize, card, download, failure, h, heading, notice, table, update } from "../dom.js";
import { form } from "../form.js";
import { titleOf } from "../navigation.js";
import { isInternal } from "../objects.js";

/** @import {Child} from "../dom.js" */
/** @import {ImportReport, Kind, Page} from "../types.js" */

const CONFIG = "config";
/** @type {Record<string, [string, string]>} The option of the check box and its label, by kind. */
const OVERWRITES = {
  [CONFIG]: ["prune", "Delete what the file does not have"],
  user: ["update", "Change users that exist already"],
};
/** @type {Record<string, string>} */
const VERBS = { made: "Add", changed: "Change", deleted: "Delete" };
const SHOWN = 100;

/**
 * Devices are in the file of their users.
 * @param {Kind} kind
 */
export const hasFiles = (kind) => !isInternal(kind) && kind.name !== "device";

/** @param {string} kind */
export async function exportFile(kind) {
  download(await exportOf(kind === CONFIG ? undefined : kind), kind === CONFIG ? "federation.yaml" : `${kind}.csv`);
}

/**
 * @param {string[]} columns
 * @param {Child[][]} rows
 * @param {number} total
 */
const firstRows = (columns, rows, total) =>
  total > 0 &&
  h("div", {}, table(columns, rows.slice(0, SHOWN), ""), total > SHOWN && h("small", {}, `And ${total - SHOWN} more.`));

/**
 * @param {ImportReport} report
 * @returns {Child[]}
 */
function details({ dry_run, accepted, added, changed, deleted, unchanged, changes, ...report }) {
  const would = dry_run ? "would be " : "";
  const counts = `${added} ${would}added, ${changed} ${would}changed, ${deleted} ${would}deleted, ${unchanged} unchanged`;
  const rows = changes.map(({ object, kind, fields }) => [
    `${VERBS[kind]} ${object}`,
    fields.map(({ field, before, after }) => `${field}: ${before && `${before} → `}${after || "–"}`).join("; "),
  ]);
  const problems = report.problems.map(({ line, why }) => [line ? String(line) : "", capitalize(why)]);
  const sections = report.disable.map(({ line, section, type }) => [String(line), `[${section}] ${type}`]);
  return [
    accepted && h("p", {}, counts),
    ...report.notes.map((note) => notice(capitalize(note), note.startsWith("warning") ? "warn" : "info")),
    firstRows(["Line", "Problem"], problems, report.problem_count),
    dry_run && firstRows(["Change", "Fields"], rows, Math.max(rows.length, added + changed + deleted)),
    firstRows(["Line", "Section to disable in Asterisk's file"], sections, sections.length),
  ];
}

/** @param {HTMLSelectElement} kind */
function importForm(kind) {
  const file = h("input", { id: "import-file", type: "file", required: true });
  const [overwrite, overwriteLabel] = [
    h("input", { id: "overwrite", type: "checkbox" }),
    h("label", { for: "overwrite" }),
  ];
  const [option, result] = [
    h("div", { class: "field boolean" }, overwriteLabel, overwrite),
    h("div", { role: "status" }),
  ];
  /** Counts the changes of the form, each of which ends a preview. */
  let version = 0;

  /** @type {(report: ImportReport, summary: HTMLElement, ...controls: Child[]) => void} */
  const show = (report, summary, ...controls) => update(result, summary, ...details(report), actions(...controls));

  /**
   * Shows what an import would do, or with `expect` imports the file if it still does what that preview showed.
   * @param {(options: Record<string, string>) => Promise<ImportReport>} send
   * @param {string} [expect]
   */
  async function run(send, expect, summary = notice("This is a preview. Nothing has changed yet.", "good")) {
    const own = version;
    update(result, notice("Working…", "info"));
    try {
      const report = await send(expect ? { expect } : { dry_run: "true" });
      if (own !== version && !expect) return;
      if (!report.accepted) return show(report, notice("The file cannot be imported.", "bad"));
      if (expect) return show(report, notice("The file is imported.", "good"));
      show(
        report,
        summary,
        button("Import", () => run(send, report.plan), { class: "primary" }),
      );
    } catch (error) {
      if (!(expect && error instanceof ApiError && error.status === 409)) return update(result, failure(error));
      await run(send, undefined, notice("The configuration has changed since the preview. Check it again."));
    }
  }

  async function preview() {
    const [chosen, [option] = []] = [kind.value, OVERWRITES[kind.value]];
    // A copy of the file, so that what is imported is what was previewed.
    const content = new Blob([(await file.files?.[0].arrayBuffer()) ?? ""]);
    const options = {
      ...(option && { [option]: String(overwrite.checked) }),
      ...(chosen === "blocklist" && { name: file.files?.[0].name.replace(/\.[^.]*$/, "") }),
    };
    await run((more) => importInto(chosen === CONFIG ? undefined : chosen, { ...options, ...more }, content));
  }

  function reset() {
    version++;
    update(result);
    update(overwriteLabel, OVERWRITES[kind.value]?.[1]);
    option.hidden = !OVERWRITES[kind.value];
  }
  for (const input of [kind, file, overwrite]) input.addEventListener("change", reset);
  kind.addEventListener("change", () => (overwrite.checked = false));
  reset();
  const picker = h("div", { class: "field" }, h("label", { for: file.id }, "File"), file);
  return h("div", {}, form([picker, option], "Preview", preview), result);
}

/** @param {Page} page */
export async function filesPage({ root, query }) {
  const kinds = (await listKinds()).filter(hasFiles).map(({ name }) => new Option(titleOf(name), name));
  const kind = h(
    "select",
    { id: "file-kind", "aria-describedby": "file-help" },
    holds("admin") && new Option("The whole configuration", CONFIG),
    ...kinds.sort((a, b) => a.text.localeCompare(b.text)),
  );
  kind.value = query.get("kind") ?? (holds("admin") ? CONFIG : "user");
  const help = "The whole configuration is one YAML file. The others are CSV; users can also come from another PBX";
  const choice = h(
    "div",
    { class: "field" },
    h("label", { for: kind.id }, "Content"),
    kind,
    h("small", { id: "file-help" }, help),
  );
  const note = h("small", {}, "An export has no passwords or PINs. Importing it again keeps those that are stored.");
  root.append(
    heading("Import and export", "Move many users or records at once"),
    h("div", { class: "card" }, choice),
    card(
      "Export",
      note,
      button("Export", () => exportFile(kind.value)),
    ),
  );
  if (holds("operator")) root.append(card("Import", importForm(kind)));
}
