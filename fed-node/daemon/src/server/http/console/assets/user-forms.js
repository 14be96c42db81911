// The dialogs for a new user and for a device, each of which writes several objects.

import { listKinds, listServers, write } from "./api.js";
import { actions, button, facts, h, refresh } from "./dom.js";
import { fieldset, openDialog, openForm } from "./form.js";
import { defaults, findObject, kindNamed, objectLink, putOf } from "./objects.js";
import { editRecord, idField, save } from "./record-forms.js";

/** @import {Field, Kind, Values} from "./types.js" */

/** @type {Field} */
const PASSWORD = { name: "password", type: "password", label: "SIP password" };

/** @type {(field: Field) => Field} */
const advanced = (field) => ({ ...field, need: "advanced" });

/** @param {Kind} kind */
function addUser(kind) {
  const [name, numbers, ...others] = kind.fields;
  const fields = fieldset(
    [
      name,
      idField(kind),
      numbers,
      { ...PASSWORD, help: "Creates a device with the user's ID. Leave it empty to add devices later" },
      { name: "voicemail", type: "boolean", label: "Give this user voicemail" },
      ...others.map(advanced),
    ],
    defaults(kind),
  );
  openForm("Add user", [fields.element], "Save", async () => {
    const id = await save(fields, undefined, [{ kind, isNew: true }], async (id, [body], { password, voicemail }) => {
      const writes = [putOf("user", id, body)];
      if (password) writes.push(putOf("device", id, { user: id, password }));
      if (voicemail) writes.push(putOf("voicemail", id, {}));
      await write(...(await Promise.all(writes)));
      location.hash = objectLink("user", id);
      if (password) await showPhoneSettings({ id, password });
    });
    return `Added ${id}.`;
  });
}

/**
 * @param {Kind} kind
 * @param {string} [id] Absent for a new device.
 * @param {string} [user] The owner of a new device; absent if the form asks for it.
 */
export async function editDevice(kind, id, user) {
  const options = kindNamed(await listKinds(), "device-options");
  const [record, stored] = id ? await Promise.all([findObject("device", id), findObject(options.name, id)]) : [];
  const fields = fieldset(
    [
      ...(id ? [] : [idField(kind)]),
      ...kind.fields.filter(({ name, type }) => type !== "secret" && !(user && name === "user")),
      id ? { ...PASSWORD, help: "Leave it empty to keep the current password" } : { ...PASSWORD, need: "required" },
      ...options.fields.map(advanced),
    ],
    { ...defaults(kind), ...record?.body, ...stored?.body },
  );
  const parts = [
    { kind, isNew: !record, base: { user } },
    { kind: options, isNew: false },
  ];
  openForm(id ? `Edit device ${id}` : "Add device", [fields.element], "Save", async () => {
    const saved = await save(fields, id, parts, async (id, [device, body]) => {
      const writes = [await putOf("device", id, device, record)];
      // The digest depends on the authentication name, so the node wants both in one batch.
      if (stored || Object.values(body).some(Boolean)) writes.push(await putOf(options.name, id, body, stored));
      await write(...writes, ...(await iax2Writes({ ...device, id }, record?.body.technology === "iax2")));
      refresh();
      if (device.password) await showPhoneSettings({ ...device, ...body, id });
    });
    return `Saved ${saved}.`;
  });
}

/** @type {(kind: Kind, id?: string) => unknown} Opens the form for an object; without an id, for a new one. */
export function editObject(kind, id) {
  if (kind.name === "device") return editDevice(kind, id);
  return kind.name === "user" && !id ? addUser(kind) : editRecord(kind, id);
}

/**
 * IAX2 cannot authenticate with a digest, so its devices also have a record with the sealed password.
 * @param {Values} device
 * @param {boolean} wasIax2
 * @returns {Promise<Values[]>}
 */
async function iax2Writes({ id, technology, password }, wasIax2) {
  const kind = "iax2-secret";
  if (technology !== "iax2") return wasIax2 && (await findObject(kind, String(id))) ? [{ delete: { kind, id } }] : [];
  if (!password && !wasIax2) throw new Error("Enter the password to change this device to IAX2.");
  return password ? [{ put: { kind, id, body: { secret: password } } }] : [];
}

/** @param {Values} device */
async function showPhoneSettings({ id, auth_name, password }) {
  // The device is saved, so its password must be shown even if this request fails.
  const servers = await listServers().catch(() => []);
  /** @param {unknown} value */
  const code = (value) => Boolean(value) && h("code", {}, String(value));
  openDialog("Set up the phone", (close) => [
    h("p", {}, "Enter these settings in the phone. The password cannot be shown again."),
    facts([
      ["Server (any of them)", h("div", {}, ...servers.map((server) => code(server.sip_address)))],
      ["User name", code(id)],
      ["Authentication name", code(auth_name)],
      ["Password", code(password)],
    ]),
    h("footer", {}, actions(button("Done", close, { class: "primary" }))),
  ]);
}
