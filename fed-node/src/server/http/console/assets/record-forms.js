// Dialogs for records of any kind, generated from the fields that the node reports.

import { holds, listRecords, searchUsers, session, unchanged, write } from "./api.js";
import { actions, button, labelOf, refresh } from "./dom.js";
import { fieldset, openConfirmation, openForm } from "./form.js";

/** @import {Field} from "./form.js" */
/** @import {Kind, KindField, StoredRecord} from "./types.js" */

/** @param {string} typed */
export async function suggestUsers(typed) {
  return (await searchUsers(typed)).users.map(({ user }) => new Option(user.display_name, user.id));
}

/** @param {string} kind */
export const suggestRecords = (kind) => async () => (await listRecords(kind)).records.map(({ id }) => new Option(id));

/**
 * Whether the nodes maintain the records of a kind themselves.
 * @param {Kind} kind
 */
export const isInternal = (kind) => Boolean(session()?.internal_kinds.includes(kind.name));

/** @param {Kind} kind */
export const isEditable = (kind) => holds(kind.write_role) && !isInternal(kind);

/**
 * @param {unknown} value The value of a field.
 * @returns {string}
 */
export function display(value) {
  if (typeof value === "boolean") return value ? "Yes" : "No";
  if (Array.isArray(value)) return value.join(", ");
  if (value && typeof value === "object") return display(Object.entries(value).map((entry) => entry.join(" = ")));
  return String(value ?? "");
}

/**
 * @param {KindField} field
 * @returns {Field}
 */
export const formField = (field) => ({
  name: field.name,
  type: field.secret ? "secret" : field.type,
  help: field.help,
  placeholder: field.type === "list" ? undefined : display(JSON.parse(field.default)),
  suggest: { member: suggestUsers, mailbox: suggestUsers, profile: suggestRecords("profile") }[field.name],
});

/** @type {Field} */
const AUDIO = { name: "audio", type: "audio", help: "WAV, MP3 or Ogg Vorbis; at most 5 minutes and 6 MB" };

/** @param {Kind} kind */
export const defaults = (kind) =>
  Object.fromEntries(kind.fields.map((field) => [field.name, JSON.parse(field.default)]));

/**
 * @param {Kind} kind
 * @param {StoredRecord} [record] Absent for a new record.
 * @param {string} [id] Absent if the form asks for it.
 */
export function editRecord(kind, record, id = record?.id) {
  /** @type {Field} */
  const idField = {
    name: "id",
    label: kind.owner ? `${labelOf(kind.owner)} ID` : "ID",
    help: kind.owner ? "" : "A short name without spaces",
    required: true,
    suggest: kind.owner === "user" ? suggestUsers : undefined,
  };
  const identity = fieldset(id ? [] : [idField]);
  const fields = kind.fields.map((field) =>
    kind.name === "sound" && field.name === "audio" ? AUDIO : formField(field),
  );
  const body = fieldset(fields, record?.body ?? defaults(kind));
  openForm(`${labelOf(kind.name)}: ${id ?? "new"}`, [identity.element, body.element], "Save", async () => {
    const put = { kind: kind.name, id, ...identity.read(), body: body.read(), expect: unchanged(record) };
    await write({ put });
    refresh();
    return `Saved ${put.id}.`;
  });
}

/**
 * @param {Kind} kind
 * @param {StoredRecord} record
 */
export function recordActions(kind, record) {
  const remove = () =>
    openConfirmation("Delete", `${kind.name} ${record.id}`, "It is removed from every server.", async () => {
      await write({ delete: { kind: kind.name, id: record.id, expect: unchanged(record) } });
      refresh();
      return `Deleted ${record.id}.`;
    });
  return (
    isEditable(kind) &&
    actions(
      button("Edit", () => editRecord(kind, record)),
      button("Delete", remove, { class: "danger" }),
    )
  );
}
