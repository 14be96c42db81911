// Import with a preview, and export.

import { command, holds, listKinds } from "../api.js";
import { actions, button, card, failure, h, heading, notice, update } from "../dom.js";
import { form } from "../form.js";
import { titleOf } from "../navigation.js";
import { isInternal } from "../objects.js";

/** @import {Child} from "../dom.js" */
/** @import {Kind, Page} from "../types.js" */
/** @typedef {Awaited<ReturnType<typeof command>>} Reply */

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

/** @param {Reply} reply */
const textOf = ({ output, messages }) => `${output}${messages}`.replace(/^--details .*\n/m, "").trim();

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

  /** @type {(reply: Reply, summary: HTMLElement, ...controls: Child[]) => void} */
  const show = (reply, summary, ...controls) =>
    update(result, summary, h("pre", { tabindex: 0 }, textOf(reply)), actions(...controls));

  /**
   * Shows what an import would do. If that is what `approved` showed, it imports the file instead.
   * @param {Record<string, string>} options
   * @param {Blob} content
   * @param {Reply} [approved]
   */
  async function run(options, content, approved) {
    const own = version;
    update(result, notice("Working…", "info"));
    try {
      // Only the whole configuration can delete, so only its preview is repeated.
      const isKnown = approved && options.kind !== CONFIG;
      const plan = isKnown ? approved : await command("import", { ...options, dry_run: "true" }, content);
      if (own !== version) return;
      if (plan.exit_code !== 0) return show(plan, notice("The file cannot be imported.", "bad"));
      if (approved && textOf(approved) === textOf(plan)) {
        const reply = await command("import", options, content);
        return show(
          reply,
          reply.exit_code === 0 ? notice("The file is imported.", "good") : notice("The import did not finish.", "bad"),
        );
      }
      const summary = approved
        ? notice("The configuration has changed since the preview. Check it again; nothing was imported.")
        : notice("This is a preview. Nothing has changed yet.", "good");
      show(
        plan,
        summary,
        button("Import", () => run(options, content, plan), { class: "primary" }),
      );
    } catch (error) {
      update(result, failure(error));
    }
  }

  // A copy of the file, so that what is imported is what was previewed.
  const preview = async () =>
    run(
      { kind: kind.value, overwrite: String(overwrite.checked) },
      new Blob([(await file.files?.[0].arrayBuffer()) ?? ""]),
    );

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
