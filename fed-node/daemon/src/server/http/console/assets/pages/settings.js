// The settings of the whole federation.

import { holds, read, write } from "../api.js";
import { actions, button, capitalize, count, empty, h, heading, refresh, twoLines } from "../dom.js";
import { fieldset, openConfirmation, openForm } from "../form.js";
import { listView, pageOf } from "../list.js";

/** @import {Page, Stamp} from "../types.js" */
/** @typedef {{key: string, value: string, set: boolean, help: string, stamp?: Stamp}} Setting */

const MANAGED = ["authorities", "capability_key", "newcomers", "seal_key"];
/** @type {Record<string, string[]>} */
const CHOICES = {
  locate: ["redirect", "direct", "ask"],
  reconnect: ["phones", "all", "off"],
  trunk_encryption: ["off", "on"],
};

/** @param {Setting} setting */
const expectation = ({ set, stamp }) => (set && stamp ? { revision: stamp.modified } : { absent: true });

/** @param {Setting} setting */
function edit(setting) {
  const { key, help } = setting;
  const input = CHOICES[key] && { name: "choice", of: CHOICES[key] };
  const fields = fieldset([{ name: "value", help: capitalize(help), input, need: "required" }], setting);
  openForm(`Edit ${key}`, [fields.element], "Save", async () => {
    const { value } = fields.read();
    await write({ change: { put_setting: { key, value, expect: expectation(setting) } } }).catch((error) =>
      Promise.reject(error.status === 400 ? fields.reject([{ field: "value", why: error.message }]) : error),
    );
    refresh();
    return `Saved ${key}.`;
  });
}

/** @param {Setting[]} settings */
function reset(settings) {
  const names = settings.map(({ key }) => key).join(", ");
  openConfirmation("Reset", count(settings.length, "setting"), `The default applies again to ${names}.`, async () => {
    const set = settings.filter(({ set }) => set);
    const writes = set.map((setting) => ({
      change: { delete_setting: { id: setting.key, expect: expectation(setting) } },
    }));
    if (writes.length) await write(...writes);
    refresh();
    return `Reset ${names}.`;
  });
}

/** @param {Setting} setting */
const controls = (setting) =>
  holds(setting.key.startsWith("x-") ? "operator" : "admin") &&
  actions(
    button("Edit", () => edit(setting)),
    setting.set && button("Reset", () => reset([setting])),
  );

/** @param {Page} page */
export async function settingsPage({ root, query }) {
  /** @type {{settings: Setting[]}} */
  const { settings } = await read("settings");
  const shown = settings.filter(({ key }) => !MANAGED.includes(key));
  const list = listView({
    name: "settings",
    columns: [
      { label: "Setting", sort: "key", cell: ({ key, help }) => twoLines(h("strong", {}, key), capitalize(help)) },
      { label: "Value", sort: "value", cell: ({ value, set }) => twoLines(value, !set && "Default") },
      { label: "", cell: controls },
    ],
    load: async (request) => pageOf(shown, request),
    ifEmpty: empty("There are no settings."),
    address: query,
    key: ({ key }) => key,
    bulk: holds("admin") ? [{ label: "Reset selected", run: async (_, rows) => reset(await rows()) }] : [],
  });
  root.append(heading("Settings", "Each has one value at all servers"), list.element);
  await list.reload();
}
