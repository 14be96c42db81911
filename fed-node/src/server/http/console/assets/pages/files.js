// Import with a preview, and export.

import { command, holds, listKinds } from "../api.js";
import { actions, button, card, h, heading, notice, update } from "../dom.js";
import { form } from "../form.js";
import { titleOf } from "../navigation.js";
import { isInternal } from "../objects.js";

/** @import {Kind, Page} from "../types.js" */

const CONFIG = "config";
/** @type {Record<string, string>} What the check box allows, by kind. */
const OVERWRITES = { [CONFIG]: "Delete what the file does not have", user: "Change users that exist already" };

/**
 * Devices are in the file of their users.
 * @param {Kind} kind
 */
export const hasFiles = (kind) => !isInternal(kind) && kind.name !== "device";

/** @param {string} kind */
export async function exportFile(kind) {
  const { exit_code, output, messages } = await command("export", { kind });
  if (exit_code !== 0) throw new Error(messages);
  const href = URL.createObjectURL(new Blob([output]));
  h("a", { href, download: kind === CONFIG ? "federation.yaml" : `${kind}.csv` }).click();
  URL.revokeObjectURL(href);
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

  /** @type {(options: Record<string, string>, content: Blob, done: string) => Promise<boolean>} */
  async function run(options, content, done) {
    const own = version;
    update(result, notice("Working…", "info"));
    const reply = await command("import", options, content).finally(() => own === version && update(result));
    const [text, succeeded] = [`${reply.output}${reply.messages}`.trim(), reply.exit_code === 0];
    if (own !== version && options.dry_run) return false;
    const summary = succeeded
      ? notice(done, "good")
      : notice(options.dry_run ? "The file cannot be imported." : "The import did not finish.", "bad");
    update(result, summary, h("pre", { tabindex: 0 }, text));
    return succeeded;
  }

  async function preview() {
    // A copy, so that what is imported is what was previewed.
    const content = new Blob([(await file.files?.[0].arrayBuffer()) ?? ""]);
    const options = { kind: kind.value, overwrite: String(overwrite.checked) };
    if (!(await run({ ...options, dry_run: "true" }, content, "This is a preview. Nothing has changed yet."))) return;
    result.append(
      actions(button("Import", () => run(options, content, "The file is imported."), { class: "primary" })),
    );
  }

  function reset() {
    version++;
    update(result);
    update(overwriteLabel, OVERWRITES[kind.value]);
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
    new Option("The whole configuration", CONFIG),
    ...kinds.sort((a, b) => a.text.localeCompare(b.text)),
  );
  kind.value = query.get("kind") ?? CONFIG;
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
