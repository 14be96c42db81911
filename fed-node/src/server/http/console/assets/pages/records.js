// The records of one kind.

import { listKinds, listRecords } from "../api.js";
import { actions, button, facts, h, heading, labelOf, pagedTable } from "../dom.js";
import { openDialog } from "../form.js";
import { display, editRecord, isEditable, recordActions } from "../record-forms.js";

/** @import {Kind, Page, StoredRecord} from "../types.js" */

const MAX_COLUMNS = 5;

/** @type {(kind: Kind, record: StoredRecord) => HTMLElement} */
const showAllFields = (kind, record) =>
  openDialog(`${labelOf(kind.name)}: ${record.id}`, (close) => [
    facts(kind.fields.map(({ name }) => [labelOf(name), display(record.body[name])])),
    h("footer", {}, actions(button("Close", close))),
  ]);

/** @param {Page} page */
export async function recordsPage({ root, id }) {
  const kind = (await listKinds()).find(({ name }) => name === id);
  if (!kind) throw new Error("This kind of record does not exist, or your role may not read it.");
  const columns = kind.fields
    .filter(({ secret }) => !secret)
    .slice(0, MAX_COLUMNS)
    .map(({ name }) => name);
  /** @param {StoredRecord} record */
  const row = (record) => [
    button(record.id, () => showAllFields(kind, record), { class: "link" }),
    ...columns.map((name) => display(record.body[name])),
    recordActions(kind, record),
  ];
  /** @param {string} after */
  const load = (after) => listRecords(id, after).then(({ records, next }) => ({ rows: records.map(row), next }));
  const add = isEditable(kind) && button("Add", () => editRecord(kind), { class: "primary" });
  root.append(heading(labelOf(id), kind.help, add));
  root.append(await pagedTable(["ID", ...columns.map(labelOf), ""], load, "There are none yet."));
}
