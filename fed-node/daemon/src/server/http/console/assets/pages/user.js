// One user: devices and their locations, call handling, what leads to the user, calls, messages and companion records.

import { call, holds, listEvents, listKinds, read, rowsOf, runSql, write } from "../api.js";
import { CALL_COLUMNS, findCalls } from "../call-records.js";
import { actions, badge, button, capitalize, card, dateTime, duration, empty, failure, h, heading } from "../dom.js";
import { link, playButton, refresh, table, timeline, twoLines, update } from "../dom.js";
import { openConfirmation } from "../form.js";
import { findObject, isEditable, isInternal, kindNamed, nounOf, objectLink } from "../objects.js";
import { poll } from "../poll.js";
import { recordFacts, recordWarnings } from "../record-facts.js";
import { deleteRecord, editRecord, recordActions } from "../record-forms.js";
import { editDevice } from "../user-forms.js";

/** @import {Child} from "../dom.js" */
/** @import {DeviceRecord, Kind, Page, StoredRecord} from "../types.js" */
/** @typedef {{id: string, state: string, caller: string, received: number, seconds: number}} Message */

const RECENT = { sort: "", descending: false, offset: 0, limit: 10 };
const RECENT_S = 30 * 86_400;

const GROUPS = ["group", "queue", "page-group", "pickup-group"]
  .map(
    (kind) => `SELECT '${kind}' AS kind, r.id, ${kind === "pickup-group" ? "'[]'" : "r.number"} AS numbers
      FROM ${kind.replace("-", "_")}s r, json_each(r.member) m WHERE m.value = :id`,
  )
  .join(" UNION ");
const DIDS = `SELECT 'inbound-route' AS kind, id, did AS numbers FROM inbound_routes
  WHERE "to" IN (SELECT value FROM json_each(:names)) OR closed_to IN (SELECT value FROM json_each(:names))`;
const PHONES = `SELECT 'phone' AS kind, id, json_array(vendor, device) AS numbers FROM phones
  WHERE device IN (SELECT value FROM json_each(:devices))`;

/** @type {(kind: Kind, record: DeviceRecord) => Child[]} */
function deviceRow(kind, { device, bindings, stamp }) {
  const live = bindings.filter((binding) => binding.live);
  return [
    device.id,
    live.length
      ? h("div", {}, ...live.map(({ node_name }) => badge(`Online at ${node_name}`, "good")))
      : badge("Offline"),
    live.length > 0 && h("div", {}, ...live.map((binding) => twoLines(binding.user_agent, binding.contact))),
    recordActions(kind, { id: device.id, stamp }, editDevice),
  ];
}

/**
 * A card that fills itself, so that a slow or refused request does not delay the others.
 * @type {(title: string, load: () => Promise<Child[]>) => HTMLElement}
 */
function loadingCard(title, load) {
  const content = h("div");
  load().then(
    (children) => update(content, ...children),
    (error) => update(content, failure(error)),
  );
  return card(title, content);
}

/** @type {(title: string, sql: string, parameters: Record<string, string>, ifEmpty: string) => HTMLElement} */
const linksCard = (title, sql, parameters, ifEmpty) =>
  loadingCard(title, async () => {
    const links = rowsOf(await runSql(sql, "", parameters)).map(({ kind, id, numbers }) =>
      h(
        "li",
        {},
        twoLines(link(objectLink(kind, id), id), [capitalize(nounOf(kind)), ...JSON.parse(numbers)].join(" · ")),
      ),
    );
    return [links.length ? h("ul", { class: "links" }, ...links) : empty(ifEmpty)];
  });

/** @type {(devices: string, numbers: string) => Promise<Child[]>} Both are JSON arrays. */
async function recentCalls(devices, numbers) {
  const { rows, omitted } = await findCalls(
    {
      since: Math.floor(Date.now() / 1000) - RECENT_S,
      conditions: [
        `(dialled IN (SELECT value FROM json_each(:numbers)) OR caller_device IN (SELECT value FROM json_each(:devices))
          OR callee_device IN (SELECT value FROM json_each(:devices)))`,
      ],
      parameters: { devices, numbers },
    },
    RECENT,
  );
  const cells = rows.map((row) => CALL_COLUMNS.map(({ cell }) => cell(row)));
  const labels = CALL_COLUMNS.map(({ label }) => label);
  return [...omitted, table(labels, cells, "No calls in the last 30 days.")];
}

/** @param {string} user */
async function messages(user) {
  /** @type {{messages: Message[]}} */
  const { messages } = await read("rpc/ListMessages", {}, { user });
  /** @param {string} id */
  const remove = (id) =>
    openConfirmation("Delete", "this message", "Its audio is removed from every server.", async () => {
      await write({ delete: { kind: "voicemail-message", id } });
      refresh();
      return "Deleted the message.";
    });
  const cells = messages.reverse().map(({ id, state, caller, received, seconds }) => [
    dateTime(received),
    caller || "Unknown",
    badge(capitalize(state), state === "new" ? "info" : ""),
    duration(seconds),
    actions(
      playButton(() => call("rpc/GetAudio", { id }), id),
      button("Delete", () => remove(id), { class: "danger" }),
    ),
  ]);
  return [table(["Received", "From", "State", "Length", ""], cells, "There are no messages.")];
}

/** @type {(kind: Kind, user: StoredRecord) => Promise<HTMLElement>} */
async function companionCard(kind, { id, body }) {
  const [record, title] = [await findObject(kind.name, id), capitalize(nounOf(kind.name))];
  if (record) {
    const content = h("div", {}, ...(await recordWarnings(kind.name, id)), recordFacts(kind, record));
    return card(title, content, recordActions(kind, record));
  }
  const mailbox = kind.name === "voicemail" ? String(body.mailbox ?? "") : "";
  const [text, action] = !mailbox
    ? [kind.help, "Set up"]
    : mailbox.includes("@")
      ? [`The mailbox ${mailbox} is Asterisk's own (app_voicemail), and is not managed here.`, "Set up"]
      : ["On, with the default options.", "Edit"];
  return card(title, h("small", {}, text), isEditable(kind) && button(action, () => editRecord(kind, id)));
}

/** @type {(page: Page, id: string) => Promise<void>} */
export async function userPage({ root, signal }, id) {
  /** @type {() => Promise<{devices: DeviceRecord[]}>} */
  const listDevices = () => read("devices", { user: id });
  const [kinds, user] = await Promise.all([listKinds(), findObject("user", id)]);
  if (!user) throw new Error(`There is no user ${id}.`);
  const [kind, deviceKind, numbers] = [
    kindNamed(kinds, "user"),
    kindNamed(kinds, "device"),
    [user.body.numbers].flat().map(String),
  ];
  const devices = (await listDevices()).devices.map(({ device }) => device.id);
  const [deviceTable, moves] = [h("div"), h("div")];

  async function locate() {
    const rows = (await listDevices()).devices.map((record) => deviceRow(deviceKind, record));
    update(deviceTable, table(["Device", "Location", "Phone", ""], rows, "No devices yet."));
    const events = (await listEvents()).filter(({ kind, subject }) => kind === "moved" && devices.includes(subject));
    update(moves, timeline(events.slice(0, 10), "No recent moves between servers."));
  }

  const explain = link(`#/route?${new URLSearchParams({ dialled: numbers[0] ?? id })}`, "Explain a call");
  const names = JSON.stringify([id, `mailbox:${id}`, ...numbers, ...devices]);
  const cards = h(
    "div",
    { class: "halves" },
    card("Call handling", recordFacts({ ...kind, fields: kind.fields.slice(2) }, user), explain),
    linksCard("Groups and queues", GROUPS, { id }, "Not a member of any."),
    linksCard("DIDs", DIDS, { names }, "No inbound route leads directly to this user."),
    kinds.some(({ name }) => name === "phone") &&
      linksCard("Desk phones", PHONES, { devices: JSON.stringify(devices) }, "No phone is provisioned."),
    card("Recent moves", moves),
  );
  const isOperator = holds("operator");
  update(
    root,
    heading(
      String(user.body.name || id),
      [id, ...numbers].join(" · "),
      isOperator && button("Delete user", () => deleteRecord("user", user), { class: "danger" }),
      isOperator && button("Edit user", () => editRecord(kind, id), { class: "primary" }),
    ),
    poll(signal, locate),
    card("Devices", deviceTable, isOperator && button("Add device", () => editDevice(deviceKind, undefined, id))),
    cards,
    isOperator && loadingCard("Recent calls", () => recentCalls(JSON.stringify(devices), JSON.stringify(numbers))),
    isOperator && loadingCard("Messages", () => messages(id)),
  );
  const companions = kinds.filter((kind) => kind.owner === "user" && !isInternal(kind));
  cards.append(...(await Promise.all(companions.map((kind) => companionCard(kind, user)))));
}
