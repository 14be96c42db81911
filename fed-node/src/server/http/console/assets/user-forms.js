// Dialogs that add, edit and delete users and their devices.

import { findRecord, listKinds, listServers, read, unchanged, write } from "./api.js";
import { actions, button, facts, h, refresh } from "./dom.js";
import { collapsed, fieldset, openConfirmation, openDialog, openForm } from "./form.js";
import { defaults, formField, suggestRecords } from "./record-forms.js";

/** @import {Field} from "./form.js" */
/** @import {DeviceRecord, UserRecord, Values} from "./types.js" */

const DEVICE_OPTIONS = "device-options";

/** @type {Field} */
const NAME = { name: "display_name", label: "Name", help: "Shown to the people whom this user calls" };
/** @type {Field} */
const NUMBERS = { name: "numbers", type: "list", help: "Extensions and other numbers that reach this user" };
/** @type {Field} */
const PASSWORD = { name: "password", type: "password", label: "SIP password" };

/** @type {Field[]} */
const CALL_HANDLING = [
  { name: "forward_always", label: "Forward all calls to" },
  { name: "forward_busy", label: "Forward when busy to" },
  { name: "forward_no_answer", label: "Forward when unanswered to" },
  { name: "forward_offline", label: "Forward when offline to" },
  { name: "ring", label: "Devices ring", choices: { all: "All at once", sequential: "One after another" } },
  { name: "ring_timeout_s", type: "integer", label: "Seconds to ring", placeholder: "30" },
  { name: "service_class", help: "Limits what this user may dial", suggest: suggestRecords("class") },
  { name: "mailbox", label: "Asterisk mailbox", help: "Only for app_voicemail, such as 1001@default" },
  { name: "do_not_disturb", type: "boolean" },
];

/** @type {Field[]} */
const CONNECTION = [
  { name: "technology", choices: { pjsip: "PJSIP", sip: "chan_sip", iax2: "IAX2" } },
  { name: "transport", choices: { any: "Any", udp: "UDP", tcp: "TCP", tls: "TLS", webrtc: "WebRTC" } },
  { name: "max_contacts", type: "integer", label: "Phones that may register at once", placeholder: "1" },
  { name: "codecs", type: "list", help: "In order of preference, such as g722. Empty: the defaults" },
];

/** @param {unknown} id */
export const userLink = (id) => `#/users/${encodeURIComponent(String(id))}`;

export function addUser() {
  const basics = fieldset([
    NAME,
    { name: "id", label: "User ID", required: true, help: "A short name without spaces, such as alice" },
    NUMBERS,
  ]);
  const extras = fieldset([
    { ...PASSWORD, help: "Creates a device with the user's ID. Leave it empty to add devices later" },
    { name: "voicemail", type: "boolean", label: "Give this user voicemail" },
  ]);
  const handling = fieldset(CALL_HANDLING);
  openForm(
    "Add user",
    [basics.element, extras.element, collapsed("Call handling", handling.element)],
    "Save",
    async () => {
      const user = { ...basics.read(), ...handling.read() };
      const [{ id }, { password, voicemail }, expect] = [user, extras.read(), unchanged()];
      /** @type {Values[]} */
      const writes = [{ change: { put_user: { user, expect } } }];
      if (password) writes.push({ change: { put_device: { device: { id, user: id, password }, expect } } });
      if (voicemail) writes.push({ put: { kind: "voicemail", id, body: {}, expect } });
      await write(...writes);
      location.hash = userLink(id);
      if (password) await showPhoneSettings({ id, password });
      return `Added ${id}.`;
    },
  );
}

/** @param {string} id */
export async function editUser(id) {
  /** @type {UserRecord} */
  const record = await read(`users/${encodeURIComponent(id)}`);
  const fields = fieldset([NAME, NUMBERS, ...CALL_HANDLING], record.user);
  openForm(`Edit ${id}`, [fields.element], "Save", async () => {
    await write({ change: { put_user: { user: { ...record.user, ...fields.read() }, expect: unchanged(record) } } });
    refresh();
    return `Saved ${id}.`;
  });
}

/** @param {string} id */
export function deleteUser(id) {
  openConfirmation("Delete", `user ${id}`, "The user's devices and settings are deleted too.", async () => {
    await write({ change: { delete_user: { id } } });
    location.hash = "#/users";
    return `Deleted ${id}.`;
  });
}

/**
 * @param {string} user
 * @param {string} [id] Absent for a new device.
 */
export async function editDevice(user, id) {
  /** @type {DeviceRecord | undefined} */
  const record = id ? await read(`devices/${encodeURIComponent(id)}`) : undefined;
  const stored = id ? await findRecord(DEVICE_OPTIONS, id) : undefined;
  const [kind] = (await listKinds()).filter(({ name }) => name === DEVICE_OPTIONS);
  const basics = fieldset(
    id
      ? [{ ...PASSWORD, help: "Leave it empty to keep the current password" }]
      : [
          { name: "id", label: "Device ID", required: true, help: `The SIP user name, such as ${user}-desk` },
          { ...PASSWORD, required: true },
        ],
  );
  const connection = fieldset(CONNECTION, record?.device);
  const options = fieldset(kind.fields.map(formField), stored?.body ?? defaults(kind));
  const initialOptions = JSON.stringify(options.read());
  const content = [basics.element, collapsed("Advanced", connection.element, options.element)];
  openForm(id ? `Edit ${id}` : "Add device", content, "Save", async () => {
    /** @type {Values} */
    const device = { user, ...record?.device, ...basics.read(), ...connection.read() };
    const body = options.read();
    /** @type {Values[]} */
    const writes = [{ change: { put_device: { device, expect: unchanged(record) } } }];
    // The digest depends on the authentication name, so the node wants both in one batch.
    if (stored || JSON.stringify(body) !== initialOptions) {
      writes.push({ put: { kind: kind.name, id: device.id, body, expect: unchanged(stored) } });
    }
    await write(...writes, ...(await iax2Writes(device, record?.device.technology === "iax2")));
    refresh();
    if (device.password) await showPhoneSettings({ ...device, ...body });
    return `Saved ${device.id}.`;
  });
}

/**
 * IAX2 cannot authenticate with a digest, so its devices also have a record with the sealed password.
 * @param {Values} device
 * @param {boolean} wasIax2
 * @returns {Promise<Values[]>}
 */
async function iax2Writes({ id, technology, password }, wasIax2) {
  const kind = "iax2-secret";
  if (technology !== "iax2") return wasIax2 && (await findRecord(kind, String(id))) ? [{ delete: { kind, id } }] : [];
  if (!password && !wasIax2) throw new Error("Enter the password to change this device to IAX2.");
  return password ? [{ put: { kind, id, body: { secret: password } } }] : [];
}

/** @param {string} id */
export function deleteDevice(id) {
  openConfirmation("Delete", `device ${id}`, "Its phone can no longer make or receive calls.", async () => {
    await write({ change: { delete_device: { id } } });
    refresh();
    return `Deleted ${id}.`;
  });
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
