// The office of office.test.js at work: the first agent talks to an outside caller, the second is in the room, and the
// third person has a message.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";

import { fixture, suite } from "./browser.js";

const { people, did, outside } = fixture;
const [agent, member, owner] = people;

suite("an office at work", {
  async "shows the live state, mutes a participant and closes the office"(user) {
    const card = (title) => user.page.getByLabel(title, { exact: true });
    const row = (title, hasText) => card(title).locator("tr", { hasText });
    await user.open("Activity", "Live state");
    await user.sees("Registered", row("Trunk state", "office"));
    await user.sees("In a call", row("Agents", agent.id));
    await user.sees("nobody", card("Configuration warnings"));
    await user.sees(/Remedy|checks of this server passed/, card("Doctor"));
    await user.click("Mute", row("Conference participants", member.number));
    await user.sees("Muted", row("Conference participants", member.number));
    await user.screenshot("live");
    await user.click("Close", row("Night switch", "opening"));
    await user.sees("Switched to closed", row("Night switch", "opening"));
    await user.visit("records/queue/helpdesk");
    await user.sees("In a call", row("Agents", agent.id));
    await user.screenshot("queue");
  },

  async "finds calls, and plays a recording and a message"(user) {
    await user.open("Activity", "Call history");
    await user.fill({ "Search calls": `MULLER ${member.id}` });
    await user.sees(`Answered at ${member.id}`, user.row(member.number).filter({ hasText: agent.name }));
    await user.row(outside).first().waitFor({ state: "detached" });
    await user.row(member.number).filter({ hasText: agent.name }).getByRole("link").click();
    await user.click("Play", user.page.getByLabel("Recordings"));
    await user.page.waitForFunction(() => document.querySelector("audio")?.duration > 1);

    await user.open("Activity", "Call history");
    await user.fill({ "Search calls": did.slice(1) });
    await user.sees("Inbound", user.row(outside));
    await user.screenshot("history");
    await user.fill({ "Search calls": "7600" });
    await user.sees("Abandoned", user.row(member.name));
    await user.row(member.name).getByRole("link").click();
    await user.sees("gives up waiting", user.page.getByLabel("What happened"));

    await user.open("Activity", "Call history");
    await user.page.getByLabel("Result", { exact: true }).selectOption("voicemail");
    await user.row(member.name).first().waitFor({ state: "detached" });
    await user.sees("Voicemail", user.row(outside));
    const saved = user.page.waitForEvent("download");
    await user.page.getByRole("button", { name: "Export" }).click();
    const lines = readFileSync(await (await saved).path(), "utf8")
      .trim()
      .split("\r\n");
    assert.ok(lines.length > 1 && lines.slice(1).every((line) => line.includes('"voicemail"')), lines.join("\n"));
    await user.page.getByLabel("Period").selectOption("dates");
    await user.page.getByLabel("Last day").fill("2020-01-01");
    await user.sees("No such calls");

    await user.visit(`users/${agent.id}`);
    await user.sees("helpdesk", user.page.getByLabel("Groups and queues"));
    await user.sees(`${did}1`, user.page.getByLabel("DIDs"));
    await user.sees(member.number, user.page.getByLabel("Recent calls"));
    await user.visit(`users/${owner.id}`);
    await user.sees(outside, user.page.getByLabel("Messages"));
    await user.click("Play");
    await user.page.waitForFunction(() => document.querySelector("audio")?.duration > 1);
    await user.screenshot("messages");
  },
});
