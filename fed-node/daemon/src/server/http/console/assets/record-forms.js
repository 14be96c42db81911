// Dialogs for objects of any kind, generated from the fields that the node reports.

import { ApiError, isStored, query, spelt, write } from "./api.js";
import { actions, button, capitalize, refresh } from "./dom.js";
import { fieldset, openConfirmation, openForm } from "./form.js";
import { defaults, deleteOf, findObject, isEditable, listLink, nounOf, objectLink, putOf } from "./objects.js";
import { localTimeZone } from "./suggestions.js";

/** @import {Field, Kind, Problem, StoredRecord, Values} from "./types.js" */

/** @type {Record<string, Partial<Field>>} Kinds whose id is not a free name. */
const IDS = {
  user: { label: "User ID", help: "A short name without spaces, such as alice" },
  device: { label: "Device ID", help: "The SIP user name, such as alice-desk" },
  ban: { label: "Address", help: "An IPv4 or IPv6 address" },
  domain: { label: "Domain", help: "Such as sip.example.com" },
  phone: { label: "MAC address", help: "As on the phone's label" },
};
/** Kinds of which only the record `default` has an effect everywhere. */
const SINGLETONS = ["feature-codes", "ban-policy", "smtp", "provisioning"];

/**
 * @param {Kind} kind
 * @returns {Field}
 */
export const idField = ({ name, owner }) => ({
  name: "id",
  need: "required",
  ...(owner
    ? { label: capitalize(owner), input: { name: "reference", of: [owner] } }
    : { label: "ID", help: "A short name without spaces", ...IDS[name] }),
});

/**
 * Runs `store` with a form's values. If that is refused, every problem is shown beside its field.
 * @param {ReturnType<typeof fieldset>} fields
 * @param {string | undefined} knownId Absent if the form asks for it.
 * @param {{kind: Kind, isNew: boolean, base?: Values}[]} parts The objects that the form has the fields of.
 * @param {(id: string, bodies: Values[], values: Values) => Promise<unknown>} store
 */
export async function save(fields, knownId, parts, store) {
  const { values, problems } = fields.collect();
  const id = knownId ?? String(values.id ?? "");
  const bodies = await Promise.all(
    parts.map(({ kind, base }) =>
      spelt(
        kind.name,
        Object.fromEntries(kind.fields.map(({ name }) => [name, name in values ? values[name] : base?.[name]])),
      ),
    ),
  );
  let refusal;
  if (!problems.length) {
    try {
      await store(id, bodies, values);
      return id;
    } catch (error) {
      if (!(error instanceof ApiError) || ![400, 404, 409, 412].includes(error.status)) throw error;
      refusal = error;
    }
  }
  for (const [index, { kind, isNew }] of parts.entries()) {
    /** @type {Problem[]} The refusal stands if this advice is unavailable. */
    const found = await query("problems", { kind: kind.name, id, body: bodies[index], is_new: isNew }).catch(() => []);
    // The id of a further part is that of the first.
    const relevant = found.filter(({ field }) => !index || field !== "id");
    problems.push(...relevant.filter(({ field }) => problems.every((known) => known.field !== field)));
  }
  throw problems.length ? fields.reject(problems) : refusal;
}

/**
 * @param {Kind} kind
 * @param {string} [id] Absent if the form asks for it.
 */
export async function editRecord(kind, id) {
  const record = id ? await findObject(kind.name, id) : undefined;
  /** @type {Values} */
  const initial = {
    ...defaults(kind),
    ...record?.body,
    id: SINGLETONS.includes(kind.name) && !kind.count ? "default" : "",
  };
  if (!record && kind.fields.some(({ input, need }) => input?.name === "hours" && need !== "advanced")) {
    initial.time_zone = localTimeZone();
  }
  const fields = fieldset([...(id ? [] : [idField(kind)]), ...kind.fields], initial);
  const title = `${record ? "Edit" : "Add"} ${nounOf(kind.name)} ${id ?? ""}`.trim();
  openForm(title, [fields.element], "Save", async () => {
    const saved = await save(fields, id, [{ kind, isNew: !record }], async (id, [body]) =>
      write(await putOf(kind.name, id, body, record)),
    );
    // The record's page has the warnings about it.
    if (id || kind.owner) refresh();
    else location.hash = objectLink(kind.name, saved);
    return `Saved ${saved}.`;
  });
}

/** @param {string} kind */
export const consequenceOfDeleting = (kind) =>
  ({
    user: "Devices, voicemail messages and all other settings of the user are deleted too.",
    device: "Its phone can no longer make or receive calls.",
    voicemail: "The mailbox takes no more messages, unless its user has a mailbox name.",
    ban: "The address can send SIP requests again.",
  })[kind] ?? "It is removed from every server.";

/** @type {(kind: string, record: Pick<StoredRecord, "id" | "stamp">) => void} */
export function deleteRecord(kind, record) {
  openConfirmation("Delete", `${nounOf(kind)} ${record.id}`, consequenceOfDeleting(kind), async () => {
    await write(deleteOf(kind, record));
    if (location.hash === objectLink(kind, record.id)) location.hash = listLink(kind);
    else refresh();
    return `Deleted ${record.id}.`;
  });
}

/**
 * @param {Kind} kind
 * @param {Pick<StoredRecord, "id" | "stamp">} record
 * @param {(kind: Kind, id: string) => unknown} [edit]
 */
export const recordActions = (kind, record, edit = editRecord) =>
  isEditable(kind) &&
  actions(
    button("Edit", () => edit(kind, record.id)),
    isStored(record) &&
      button("Delete", () => deleteRecord(kind.name, record), {
        class: "danger",
        "data-revision": record.stamp.modified,
      }),
  );
