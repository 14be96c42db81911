// The settings of the whole federation.

import { holds, query as consoleQuery, read, write } from "../api.js";
import {
  actions,
  badge,
  button,
  capitalize,
  count,
  empty,
  h,
  heading,
  labelOf,
  manualLink,
  refresh,
  twoLines,
} from "../dom.js";
import { fieldset, openConfirmation, openForm } from "../form.js";
import { listView, pageOf } from "../list.js";

/** @import {Page, Stamp} from "../types.js" */
/** @typedef {{key: string, value: string, set: boolean, help: string, stamp?: Stamp}} StoredSetting */
/** @typedef {StoredSetting & {title: string, choices?: string[]}} Setting */

const MANAGED = ["authorities", "capability_key", "newcomers", "seal_key", "setup_feature_codes"];
/** @type {Record<string, string>} */
const TITLES = {
  cdr_retention_days: "Days to keep call records",
  dialplan_context: "Dialplan context of phones",
  emergency_progress_timeout: "Emergency call failover time",
  hop_limit: "Most servers in one call",
  locate: "Plain Dial to another server",
  national_prefix: "Country code and national prefix",
  outside_context: "Dialplan context for external forwards",
  qualify_frequency: "NAT keepalive interval",
  realm: "SIP realm",
  reconnect: "Call back after a server fails",
  reconnect_timeout: "Call back waiting time",
  sip_peers: "Other SIP software",
  sql_memory_mb: "Memory for an SQL query",
  trunk_codecs: "Codecs between servers",
  trunk_encryption: "Encrypt calls between servers",
  trunk_media: "Audio between servers",
  trunk_tls_port: "TLS port between servers",
};

/** @param {string} key A note has no title but its key. */
const titleOf = (key) => TITLES[key] ?? (key.startsWith("x-") ? key : labelOf(key));

/** @param {Setting} setting */
const isSwitch = ({ choices }) => choices?.join() === "off,on";

/** @param {Setting} setting */
const expectation = ({ set, stamp }) => (set && stamp ? { revision: stamp.modified } : { absent: true });

/** @param {Setting} setting */
function edit(setting) {
  const { key, title, help, choices } = setting;
  const [field, initial] = isSwitch(setting)
    ? [{ type: "switch" }, setting.value === "on"]
    : [{ input: choices && { name: "choice", of: choices }, default: setting.value, need: "required" }, setting.value];
  const fields = fieldset([{ name: "value", label: title, help: capitalize(help), ...field }], { value: initial });
  const about = h("p", {}, h("code", {}, key), " ", manualLink("reference/settings.md", "Help"));
  openForm("Edit setting", [fields.element, about], "Save", async () => {
    const entered = fields.read().value;
    const value = isSwitch(setting) ? (entered ? "on" : "off") : entered;
    await write({ change: { put_setting: { key, value, expect: expectation(setting) } } }).catch((error) =>
      Promise.reject(error.status === 400 ? fields.reject([{ field: "value", why: error.message }]) : error),
    );
    refresh();
    return `Saved: ${title}.`;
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
const description = ({ key, title, help }) =>
  twoLines(h("div", {}, h("strong", {}, title), " ", title !== key && h("code", {}, key)), capitalize(help));

/** @param {Setting} setting */
const valueOf = (setting) =>
  isSwitch(setting) ? badge(capitalize(setting.value), setting.value === "on" ? "good" : "") : setting.value;

/** @param {Setting} setting */
const controls = (setting) =>
  holds(setting.key.startsWith("x-") ? "operator" : "admin") &&
  actions(
    button("Edit", () => edit(setting)),
    setting.set && button("Reset", () => reset([setting])),
  );

/** @param {Page} page */
export async function settingsPage({ root, query }) {
  /** @type {[{settings: StoredSetting[]}, Record<string, string[]>]} */
  const [{ settings }, choices] = await Promise.all([read("settings"), consoleQuery("choices")]);
  const shown = settings
    .filter(({ key }) => !MANAGED.includes(key))
    .map((setting) => ({ ...setting, title: titleOf(setting.key), choices: choices[setting.key] }));
  const list = listView({
    name: "settings",
    columns: [
      { label: "Setting", sort: "title", cell: description },
      { label: "Value", sort: "value", cell: (setting) => twoLines(valueOf(setting), !setting.set && "Default") },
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
