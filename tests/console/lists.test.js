// Lists, bulk actions, files, settings and the keyboard.

import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";

import { formatWeek, parseWeek } from "../../fed-node/daemon/src/server/http/console/assets/week-editor.js";
import { fed, suite } from "./browser.js";

const STAFF = 230;
const file = (name, text) => ({ name, mimeType: "text/plain", buffer: Buffer.from(text) });
const sql = (query) => fed("sql", query).split(/\s+/).at(-1);

async function download(user) {
  const [saved] = await Promise.all([user.page.waitForEvent("download"), user.click("Export")]);
  return readFile(await saved.path(), "utf8");
}

suite("lists and files", {
  async "imports after a preview, then searches, sorts, changes, exports and deletes"(user) {
    const rows = Array.from(
      { length: STAFF },
      (_, n) => `staff${n},${n ? `Clerk ${n}` : "Jörg Müller"},${60_000 + n},${n ? "," : "desk0,a long password"}`,
    );
    const staff = "SELECT count(*) FROM users WHERE id LIKE 'staff%'";
    await user.visit("users");
    await user.click("Import");
    await user.field("File").setInputFiles(file("staff.csv", "user,name,numbers\nstaff0,A,1 <2\n"));
    await user.click("Preview");
    await user.seesError("cannot be imported");
    await user
      .field("File")
      .setInputFiles(file("staff.csv", ["user,name,numbers,device,password", ...rows].join("\n")));
    await user.click("Preview");
    await user.sees("Nothing has changed yet");
    assert.equal(sql(staff), "0");
    await user.screenshot("import");
    await user.click("Import");
    await user.sees("The file is imported");

    await user.visit("users");
    await user.fill({ "Search users": "jorg muller" });
    await user.sees("1–1 of 1");
    await user.fill({ "Search users": "staff" });
    await user.sees(`1–50 of ${STAFF}`);
    await user.click("Numbers");
    await user.click("Numbers");
    await user.sees(`Clerk ${STAFF - 1}`, user.page.locator("tbody tr").first());
    await user.click("Next");
    await user.sees(`Clerk ${STAFF - 51}`, user.page.locator("tbody tr").first());
    await user.field("Select this page").check();
    await user.screenshot("users");
    await user.click(`Select all ${STAFF}`);
    await user.click("Change selected");
    await user.field("Field to change").selectOption("Ring timeout");
    await user.fill({ "Ring timeout": "12" });
    await user.submit("Change");
    assert.equal(sql(`${staff} AND ring_timeout = 12 AND name != '' AND number >= '60000'`), String(STAFF));
    const exported = await download(user);
    assert.match(exported, /staff0,Jörg Müller.*,desk0,/);
    assert.doesNotMatch(exported, /[0-9a-f]{32}/);

    await user.click("Import");
    await user.field("File").setInputFiles(file("users.csv", exported));
    await user.click("Preview");
    await user.sees("0 would be added, 0 would be changed");

    await user.visit("users?q=staff");
    await user.field("Select this page").check();
    await user.click(`Select all ${STAFF}`);
    await user.click("Delete selected");
    await user.submit("Delete");
    await user.sees('Nothing matches "staff"');
    assert.equal(sql(staff), "0");
  },

  async "exports the whole configuration, and takes no file of the server into an import"(user) {
    await user.open("Servers", "Import and export");
    await user.field("File").setInputFiles(file("all.yaml", await download(user)));
    await user.field("Delete what the file does not have").check();
    await user.click("Preview");
    await user.sees("Nothing has changed yet");
    fed("room", "add", "newcomer", "--number", "7999");
    await user.click("Import");
    await user.sees("has changed since the preview");
    await user.sees("Delete room newcomer");
    fed("room", "remove", "newcomer", "--yes");
    const secret = "user: {spy: {}}\ndevice: {spy: {user: spy, password: {env: PATH}}}\n";
    await user.field("File").setInputFiles(file("all.yaml", secret));
    await user.click("Preview");
    await user.seesError("cannot be imported");
  },

  async "marks forwards that loop"(user) {
    const people = { eve: { forward_always: "fay" }, fay: { forward_always: "eve" } };
    await user.open("Servers", "Import and export");
    await user
      .field("File")
      .setInputFiles(file("loop.json", JSON.stringify({ user: people, schedule: { loop: { open_to: "eve" } } })));
    await user.click("Preview");
    await user.click("Import");
    await user.sees("The file is imported");
    await user.visit("records/schedule/loop");
    await user.sees("The forwards loop back");
  },

  async "changes and resets a setting"(user) {
    await user.open("Servers", "Settings");
    await user.click("Edit", user.row("cdr_retention_days"));
    await user.fill({ "Days to keep call records": "never" });
    await user.click("Save");
    await user.seesError(/^Days to keep call records: /);
    await user.fill({ "Days to keep call records": "30" });
    await user.submit();
    await user.sees(/^30$/, user.row("cdr_retention_days"));
    await user.screenshot("settings");
    await user.click("Reset", user.row("cdr_retention_days"));
    await user.submit("Reset");
    await user.sees("Default", user.row("cdr_retention_days"));
  },

  async "offers the values of a setting as a choice or a switch"(user) {
    await user.page.setViewportSize({ width: 375, height: 700 });
    await user.visit("settings");
    await user.click("Edit", user.row("trunk_media"));
    const media = user.field("Audio between servers");
    assert.deepEqual(await media.locator("option").allInnerTexts(), ["auto", "native", "relay", "one-hop"]);
    await media.selectOption("relay");
    await user.screenshot("setting-choice");
    await user.submit();
    assert.match(fed("setting", "get", "trunk_media"), /relay/);

    await user.click("Edit", user.row("Encrypt calls between servers"));
    await user.sees("trunk_encryption", user.page.locator("dialog"));
    const encryption = user.page.getByRole("switch", { name: "Encrypt calls between servers" });
    assert.equal(await encryption.isChecked(), false);
    await encryption.check();
    await user.screenshot("setting-switch");
    await user.submit();
    await user.sees(/^On$/, user.row("trunk_encryption"));
    await user.click("Edit", user.row("trunk_encryption"));
    await encryption.uncheck();
    await user.submit();
    await user.sees(/^Off$/, user.row("trunk_encryption"));
  },

  async "says what comes first, and works by keyboard at phone width"(user) {
    const { keyboard } = user.page;
    await user.page.setViewportSize({ width: 375, height: 700 });
    await user.click("Menu");
    await user.open("Outside lines", "Outbound routes");
    await user.sees("Start with Providers, then Trunks.");

    await user.visit("records/site");
    await user.button("Add").waitFor();
    for (const key of ["Tab", "Tab", "Tab", "Tab", "Enter"]) await keyboard.press(key);
    await user.field("ID").waitFor();
    await keyboard.type("annex");
    await user.field("Time zone").focus();
    await keyboard.type("new york");
    await user.page
      .getByRole("listbox")
      .filter({ hasText: /^America\/New_York$/ })
      .waitFor();
    for (const key of ["ArrowDown", "Enter"]) await keyboard.press(key);
    let questions = 0;
    user.page.on("dialog", (question) => {
      questions++;
      question.dismiss();
    });
    for (const key of ["Escape", "Escape"]) await keyboard.press(key);
    assert.equal(questions, 2);
    await keyboard.press("Enter");
    await user.sees("America/New_York", user.page.getByLabel("Configuration"));
    fed("site", "remove", "annex", "--yes");
  },

  async "keeps the other feature codes when one is changed in a new set"(user) {
    const codes = () => JSON.parse(fed("feature-codes", "show", "default", "-o", "json")).codes;
    fed("feature-codes", "add", "default");
    const standard = codes();
    fed("feature-codes", "remove", "default", "--yes");
    await user.visit("records/feature-codes");
    await user.button("Add").first().click();
    const field = user.page.locator("dialog textarea");
    await field.fill((await field.inputValue()).replace("*11", "*12"));
    await user.submit();
    assert.deepEqual(codes(), { ...standard, pull: "*12" });
  },

  async "lists a mailbox without options, and names one of Asterisk's"(user) {
    const add = (id, mailbox) => fed("user", "add", id, "--no-device", "--mailbox", mailbox);
    add("plain", "1001");
    add("native", "1002@default");
    await user.visit("records/voicemail");
    await user.click("Edit", user.row("plain"));
    assert.equal(await user.row("native").count(), 0);
    await user.fill({ "Max messages": "7" });
    await user.submit();
    await user.sees("7", user.row("plain"));
    add("later", "1003");
    await user.page.reload();
    await user.row("later").waitFor();
    await user.field("Select this page").check();
    await user.click("Change selected");
    await user.field("Field to change").selectOption("Max seconds");
    await user.fill({ "Max seconds": "60" });
    await user.submit("Change");
    assert.equal(JSON.parse(fed("voicemail", "show", "later", "-o", "json")).max_seconds, 60);
    add("last", "1004");
    await user.visit("users/last");
    await user.sees("On, with the default options", user.page.getByLabel("Voicemail"));
    await user.visit("users/native");
    await user.sees("Asterisk's own", user.page.getByLabel("Voicemail"));
  },

  async "reads every form of opening hours into the week editor"() {
    const week = parseWeek(["Fri-Mon/9:00-12:00", "sat/22:00-02:00", "tue/09:00-12:00", "sun/09:00-12:00"]);
    assert.deepEqual(formatWeek(week), ["mon-tue/09:00-12:00", "fri-sun/09:00-12:00", "sat/22:00-02:00"]);
  },
});
