// Sets up an office without the command line. The lab then calls its DID.

import assert from "node:assert/strict";

import { fixture, suite } from "./browser.js";

const { provider, people, sounds, did } = fixture;

/** Opens the form for a new object of the page that the navigation leads to. */
async function add(user, task, title, values) {
  await user.open(task, title);
  await user.click("Add");
  await user.fill(values);
}

suite("setting up an office", {
  async "adds people, sounds, a queue and a room"(user) {
    for (const { id, name, number, password } of people) {
      await add(user, "People and phones", "Users", { Name: name, "User ID": id, Numbers: number });
      await user.fill({ "SIP password": number });
      assert.match(await user.description("SIP password"), /weak/);
      await user.click("Generate");
      assert.doesNotMatch(await user.description("SIP password"), /weak/);
      await user.fill({ "SIP password": password });
      await user.field("Give this user voicemail").check();
      await user.submit();
      await user.click("Done");
    }
    for (const [id, file] of Object.entries(sounds)) {
      await add(user, "Call flow", "Sounds", { ID: id });
      await user.field("Audio").setInputFiles(file);
      await user.sees(/Uploaded \d/);
      await user.submit();
    }
    await add(user, "Call flow", "Queues", { ID: "helpdesk", Numbers: "7600" });
    await user.pick("Members", "muller", /Müller/);
    await user.pick("Members 2", people[1].number, people[1].name);
    await user.field("Strategy").selectOption("in-order");
    await user.field("Overflow").fill("carla");
    await user.page.getByRole("option", { name: /Voicemail/ }).waitFor();
    await user.screenshot("picker");
    await user.page.getByRole("option", { name: /User/ }).click();
    await user.submit();
    await add(user, "Call flow", "Conference rooms", { ID: "boardroom", Numbers: "7900" });
    await user.submit();
  },

  async "adds a menu and opening hours"(user) {
    await add(user, "Call flow", "Menus", { ID: "reception" });
    await user.pick("Greeting", "hello", /office-hello/);
    await user.pick("Keys", "7600", /helpdesk/);
    await user.pick("Keys 2", "carla", /Voicemail/);
    await user.screenshot("menu-form");
    await user.submit();

    await add(user, "Call flow", "Schedules", { ID: "opening" });
    await user.pick("When open", "recep", "reception Menu");
    await user.pick("When closed", "closed", "office-closed Announcement");
    await user.pick("Time zone", "berl", "Europe/Berlin");
    await user.field("Monday").check();
    await user.fill({ "Monday from": "00:00", "Monday until": "12:00" });
    await user.click("Add a period on Monday");
    await user.fill({ "Monday from 2": "12:00", "Monday until 2": "00:00" });
    for (const day of ["Tuesday", "Wednesday", "Thursday", "Friday", "Saturday", "Sunday"]) {
      await user.field(day).check();
    }
    await user.screenshot("week-editor");
    await user.submit();
    await user.sees("mon-sun/00:00-12:00, mon-sun/12:00-24:00");
  },

  async "connects a provider and leads a DID to the hours"(user) {
    await add(user, "Outside lines", "Providers", { ID: "carrier", Host: provider.host });
    await user.submit();
    await add(user, "Outside lines", "Trunks", { ID: "office", Username: provider.account, Password: "mistyped" });
    await user.pick("Provider", "carr", /carrier/);
    await user.field("Register").check();
    await user.submit();
    await user.sees("Rejected", user.page.getByLabel("Trunk state"));
    await user.sees("enter the password again", user.page.getByLabel("Trunk state"));
    await user.screenshot("trunk");
    await user.click("Edit");
    await user.fill({ Password: provider.password });
    await user.submit();
    await user.sees("Registered", user.page.getByLabel("Trunk state"));

    await add(user, "Outside lines", "Inbound routes", { ID: "office", DIDs: did });
    await user.pick("Destination", "open", "opening Schedule");
    await user.submit();
    await add(user, "Outside lines", "Inbound routes", { ID: "direct", DIDs: `${did}1` });
    await user.pick("Destination", people[0].number, /User/);
    await user.submit();
  },

  async "is asked for the emergency numbers and their route"(user) {
    const step = (hasText) => user.page.locator("li", { hasText });
    await user.visit("");
    await step("emergency numbers").getByRole("link").click();
    await user.click("Edit", user.row("emergency_numbers"));
    await user.fill({ "Emergency numbers": "112" });
    await user.submit();
    await user.visit("");
    await user.sees("Done", step("emergency numbers"));
    assert.doesNotMatch(await step("patterns are 112").innerText(), /Done/);
    await add(user, "Outside lines", "Outbound routes", { ID: "emergency", Patterns: "112" });
    await user.pick("Trunks", "offi", /office/);
    await user.submit();
    await user.visit("");
    await user.page.getByRole("heading", { name: "Overview" }).waitFor();
    await step("patterns are 112").waitFor({ state: "detached" });
  },

  async "draws the call flow and marks its dead ends"(user) {
    await add(user, "Call flow", "Ring groups", { ID: "nobody", Numbers: "7500" });
    await user.submit();
    await user.visit("records/menu/reception");
    await user.click("Edit");
    await user.pick("Keys 3", "7500", /nobody/);
    await user.submit();

    await user.open("Call flow", "Flow chart");
    await user.fill({ "Search DIDs": did });
    const way = ["opening", "reception", "helpdesk", people[0].name].reduce(
      (branch, name) => branch.locator("li", { has: user.page.locator(":scope > .place", { hasText: name }) }),
      user.page.locator(".flow"),
    );
    await way.waitFor();
    await user.sees("Open now");
    assert.match(
      (await user.page.locator(".place.bad").allInnerTexts()).join("|"),
      /^Key 3[^|]*nobody[^|]*Dead end[^|]*$/,
    );
    await user.screenshot("flow");
    await user.page.locator(".flow").getByRole("link", { name: "helpdesk" }).click();
    await user.sees("in-order", user.page.getByLabel("Configuration"));
  },
});
