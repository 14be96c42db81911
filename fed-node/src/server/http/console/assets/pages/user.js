// One user: devices and their locations, recent moves, call handling and companion records.

import { findRecord, holds, listEvents, listKinds, read } from "../api.js";
import { actions, badge, button, card, empty, facts, h, heading, labelOf } from "../dom.js";
import { table, timeline, twoLines, update } from "../dom.js";
import { poll } from "../poll.js";
import { display, editRecord, isEditable, isInternal, recordActions } from "../record-forms.js";
import { deleteDevice, deleteUser, editDevice, editUser } from "../user-forms.js";

/** @import {DeviceRecord, Kind, Page, User, UserRecord} from "../types.js" */

/** @param {DeviceRecord} record */
function deviceRow({ device, bindings }) {
  const live = bindings.filter((binding) => binding.live);
  return [
    device.id,
    live.length
      ? h("div", {}, ...live.map(({ node_name }) => badge(`Online at ${node_name}`, "good")))
      : badge("Offline"),
    h("div", {}, ...live.map((binding) => twoLines(binding.user_agent, binding.contact))),
    holds("operator") &&
      actions(
        button("Edit", () => editDevice(device.user, device.id)),
        button("Delete", () => deleteDevice(device.id), { class: "danger" }),
      ),
  ];
}

/** @param {User} user */
const callHandling = (user) =>
  facts([
    ["Devices ring", `${user.ring === "all" ? "All at once" : "One after another"}, for ${user.ring_timeout_s} s`],
    ["Do not disturb", user.do_not_disturb ? badge("On", "warn") : "Off"],
    ["Forward all calls", user.forward_always],
    ["Forward when busy", user.forward_busy],
    ["Forward when unanswered", user.forward_no_answer],
    ["Forward when offline", user.forward_offline],
    ["Service class", user.service_class],
  ]);

/**
 * @param {Kind} kind
 * @param {string} id
 */
async function companionCard(kind, id) {
  const record = await findRecord(kind.name, id);
  if (!record) {
    const setUp = isEditable(kind) && button("Set up", () => editRecord(kind, undefined, id));
    return card(labelOf(kind.name), empty("Not configured."), setUp);
  }
  const values = facts(kind.fields.map(({ name }) => [labelOf(name), display(record.body[name])]));
  return card(labelOf(kind.name), values, recordActions(kind, record));
}

/** @param {Page} page */
export async function userPage({ root, signal, id }) {
  /** @type {UserRecord} */
  const { user } = await read(`users/${encodeURIComponent(id)}`);
  const [deviceTable, moves] = [h("div"), h("div")];

  async function locate() {
    /** @type {{devices: DeviceRecord[]}} */
    const { devices } = await read("devices", { user: id });
    update(deviceTable, table(["Device", "Location", "Phone", ""], devices.map(deviceRow), "No devices yet."));
    const own = new Set(devices.map(({ device }) => device.id));
    const events = (await listEvents()).filter(({ kind, subject }) => kind === "moved" && own.has(subject));
    update(moves, timeline(events.slice(0, 10), "No recent moves between servers."));
  }

  const explain = h(
    "a",
    { href: `#/route?${new URLSearchParams({ dialled: user.numbers[0] ?? id })}` },
    "Explain a call",
  );
  const cards = h(
    "div",
    { class: "halves" },
    card("Call handling", callHandling(user), explain),
    card("Recent moves", moves),
  );
  root.append(
    heading(
      user.display_name || id,
      [id, ...user.numbers].join(" · "),
      holds("operator") && button("Delete user", () => deleteUser(id), { class: "danger" }),
      holds("operator") && button("Edit user", () => editUser(id), { class: "primary" }),
    ),
    poll(signal, locate),
    card("Devices", deviceTable, holds("operator") && button("Add device", () => editDevice(id))),
    cards,
  );
  const companions = (await listKinds()).filter((kind) => kind.owner === "user" && !isInternal(kind));
  cards.append(...(await Promise.all(companions.map((kind) => companionCard(kind, id)))));
}
