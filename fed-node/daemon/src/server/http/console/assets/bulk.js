// Actions on many users, devices or records at once.

import { ApiError, isStored, write } from "./api.js";
import { count, h, refresh, update } from "./dom.js";
import { fieldset, openConfirmation, openForm } from "./form.js";
import { defaults, deleteOf, fieldLabel, putOf } from "./objects.js";
import { consequenceOfDeleting } from "./record-forms.js";

/** @import {BulkAction} from "./list.js" */
/** @import {Kind, StoredRecord, Values} from "./types.js" */

const BATCH = 200;
const RETRY_MS = 1000;

/**
 * Writes in batches, each of which applies whole or not at all. Closing the dialog stops it.
 * @param {StoredRecord[]} rows
 * @param {(row: StoredRecord) => Values | Promise<Values>} writeOf
 * @param {HTMLElement} progress
 */
async function writeAll(rows, writeOf, progress) {
  let done = 0;
  try {
    while (done < rows.length && progress.isConnected) {
      const batch = rows.slice(done, done + BATCH);
      try {
        await write(...(await Promise.all(batch.map(writeOf))));
        done += batch.length;
      } catch (error) {
        if (!(error instanceof ApiError && error.status === 429)) throw error;
        // The node's rate limit.
        await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
      }
      update(progress, `${done.toLocaleString()} of ${rows.length.toLocaleString()} done.`);
    }
  } finally {
    if (done) refresh();
  }
  return count(done, "row");
}

/**
 * @param {Kind} kind
 * @returns {BulkAction<StoredRecord>["run"]}
 */
const deleteAll = (kind) => (amount, load) => {
  const progress = h("small", { role: "status" });
  openConfirmation(
    "Delete",
    count(amount, "row"),
    h("span", {}, consequenceOfDeleting(kind.name), progress),
    async () => {
      const rows = await load();
      if (rows.length > amount) throw new Error("More rows match now than were selected. Select them again.");
      const named = rows.find((row) => !isStored(row));
      if (named) throw new Error(`To turn off the mailbox of ${named.id}, clear that user's mailbox name.`);
      return `Deleted ${await writeAll(rows, (row) => deleteOf(kind.name, row), progress)}.`;
    },
  );
};

/**
 * @param {Kind} kind
 * @returns {BulkAction<StoredRecord>["run"]}
 */
const changeAll = (kind) => (amount, load) => {
  // A device that changes its technology needs its password.
  const choices = kind.fields.filter(
    ({ name, type }) => type !== "secret" && !["technology", "number", "numbers", "did"].includes(name),
  );
  const which = h("select", { id: "bulk-field" }, ...choices.map((field) => new Option(fieldLabel(field))));
  const [holder, progress] = [h("div"), h("small", { role: "status" })];
  let fields = fieldset([]);
  function show() {
    const field = choices[which.selectedIndex];
    fields = fieldset([{ ...field, need: field.need === "required" ? field.need : "optional" }], defaults(kind));
    holder.replaceChildren(fields.element);
  }
  which.addEventListener("change", show);
  show();
  const question = h("div", { class: "field" }, h("label", { for: which.id }, "Field to change"), which);
  openForm(`Change ${count(amount, "row")}`, [question, holder, progress], "Change", async () => {
    const values = fields.read();
    const put = (/** @type {StoredRecord} */ row) => putOf(kind.name, row.id, { ...row.body, ...values }, row);
    return `Changed ${await writeAll(await load(), put, progress)}.`;
  });
};

/** @type {(kind: Kind) => BulkAction<StoredRecord>[]} */
export const bulkActions = (kind) => [
  ...(kind.fields.some(({ type }) => type !== "secret") ? [{ label: "Change selected", run: changeAll(kind) }] : []),
  { label: "Delete selected", danger: true, run: deleteAll(kind) },
];
