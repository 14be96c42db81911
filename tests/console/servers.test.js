// A healthy office of three servers, in which Anna at h1 talks to Boris at h2. The manual's pictures show it.

import assert from "node:assert/strict";

import { fed, suite } from "./browser.js";

const PHONE = { width: 375, height: 700 };

/** The size in pixels of the smallest text of the server map, as it is drawn. */
const smallestText = (page) =>
  page
    .locator(".server-map")
    .evaluate((map) =>
      Math.min(
        ...Array.from(
          map.querySelectorAll("text"),
          (text) => parseFloat(getComputedStyle(text).fontSize) * text.getScreenCTM().a,
        ),
      ),
    );

suite("servers, first steps and the manual", {
  async "dismisses the first steps, shows a healthy office, and brings them back"(user) {
    const steps = user.page.getByLabel("First steps");
    await user.click("Dismiss", steps);
    await steps.waitFor({ state: "detached" });
    await user.page.reload();
    await user.button("First steps").waitFor();
    assert.equal(await steps.count(), 0);

    await user.page.getByLabel("1 call between h1 and h2").waitFor();
    await user.sees("3 of 3");
    await user.sees("3 phones", user.page.getByLabel("Server h3"));
    await user.sees("femi moved from h1 to h3");
    assert.deepEqual(await user.page.locator(".banner").allInnerTexts(), []);
    await user.picture("console");

    await user.page.setViewportSize(PHONE);
    await user.click("First steps");
    await user.sees("Trunks", steps);
    await user.screenshot("first-steps");
  },

  async "has a readable map at phone width, whose boxes open the servers"(user) {
    await user.page.setViewportSize(PHONE);
    await user.page.locator(".server-map.column").getByLabel("1 call between h1 and h2").waitFor();
    assert.ok((await smallestText(user.page)) >= 10);
    await user.page.getByLabel("Server h2").click();
    const card = (title) => user.page.getByLabel(title, { exact: true });
    await user.sees("Healthy", card("Details"));
    await user.sees(JSON.parse(fed("version", "-o", "json")).version, card("Details"));
    await user.sees("Anna Müller", card("Calls"));
    await user.sees("hugo", card("Phones"));
    assert.doesNotMatch(await card("Phones").innerText(), /anna/);
    await user.sees(/checks passed|Fix: /, card("Findings"));
    assert.equal(await card("What to do").count(), 0);
    await user.screenshot("server");

    await user.click("Menu");
    await user.open("Servers", "Servers");
    await user.sees("Leader", user.page.locator("tbody"));
    await user.screenshot("servers");
    await user.page.getByRole("link", { name: "h3" }).click();
    await user.sees("No calls right now.", card("Calls"));
    await user.visit("servers/h9");
    await user.seesError("There is no server h9.");
  },

  async "draws the call flow"(user) {
    const sound = new URL("../../fed-node/tests/fixtures/sounds/tone.mp3", import.meta.url).pathname;
    fed("sound", "add", "welcome", "--file", sound);
    for (const line of [
      "voicemail add carla",
      "queue add support --number 7600 --member david --member grace --mailbox carla",
      "group add sales --number 7500",
      "menu add reception --greeting welcome --key 1=queue:support --key 2=group:sales",
      "schedule add opening --open-to menu:reception --closed-to mailbox:carla",
      "inbound-route add office --did +12025550100 --to schedule:opening",
    ]) {
      fed(...line.split(" "));
    }
    await user.page.setViewportSize({ width: 1280, height: 780 });
    await user.open("Call flow", "Flow chart");
    await user.sees("Dead end");
    await user.picture("console-flow");
  },

  async "links every page to a page of the manual"(user) {
    await user.page.locator("nav summary").first().waitFor();
    for (const address of await user.page.locator("nav a").evaluateAll((all) => all.map((link) => link.hash))) {
      await user.visit(address.slice(2));
      await user.page.locator(`nav a[aria-current][href="${address}"]`).waitFor();
      const page = await user.page.getByRole("link", { name: "Help", exact: true }).getAttribute("href");
      assert.equal(page.endsWith("/console.md"), address === "#/", `${address} links to ${page}`);
      assert.equal((await fetch(new URL(page, user.page.url()))).status, 200, page);
    }
  },

  async "shows the whole manual at phone width"(user) {
    const { page, screenshot } = await user.follow(user.page.getByRole("link", { name: "Manual" }));
    await page.setViewportSize(PHONE);
    await screenshot("manual-contents");
    const pages = await page.locator("main a").evaluateAll((all) => all.map((link) => link.href));
    assert.ok(pages.length > 50);
    for (const url of pages) {
      await page.goto(url);
      const faults = await page.evaluate(() => [
        ...(document.documentElement.scrollWidth > innerWidth ? ["too wide"] : []),
        ...Array.from(document.images).flatMap((image) => (image.naturalWidth ? [] : image.src)),
      ]);
      assert.deepEqual(faults, [], url);
    }
    await page.getByRole("link", { name: "Contents" }).click();
    await page.getByRole("link", { name: "Web console" }).click();
    await page.getByRole("heading", { name: "Signing in" }).waitFor();
    await screenshot("manual-page");
  },
});
