// Drives the console in the Chromium on PATH. With FED_SCREENSHOTS=FOLDER, tests save screenshots there.

import assert from "node:assert/strict";
import { execFileSync, execSync } from "node:child_process";
import { after, before, describe, it } from "node:test";

import { chromium } from "playwright-core";

const DEADLINE_MS = 60_000;

/** What the lab's case has prepared. */
export const fixture = JSON.parse(process.env.FED_FIXTURE ?? "{}");

/** Runs a fed-node command at the lab host. */
export const fed = (...args) =>
  execFileSync("sh", ["-c", `${fixture.cli} "$@"`, "sh", ...args], { encoding: "utf8", stdio: "pipe" }).trim();

export const launch = () =>
  chromium.launch({
    executablePath: execSync("command -v chromium", { encoding: "utf8" }).trim(),
    args: ["--disable-gpu", "--disable-quic"],
  });

/** What a user does on a page. Controls are looked up in the open dialog, if there is one. */
function userOf(page) {
  const scope = page.locator("body, dialog[open]").last();
  const button = (name, within = scope) => within.getByRole("button", { name, exact: true });
  const field = (label) => scope.getByLabel(label, { exact: true });
  return {
    page,
    button,
    field,
    row: (hasText) => page.locator("tr", { hasText }),
    visit: (path) => page.goto(new URL(`#/${path}`, page.url()).href),
    click: (name, within) => button(name, within).click(),
    sees: (text, within = page) => within.getByText(text).first().waitFor(),
    seesError: (hasText) => scope.getByRole("alert").filter({ hasText }).waitFor(),
    token: () => page.evaluate(() => JSON.parse(localStorage.getItem("fed-session")).token),
    async fill(values) {
      for (const [label, value] of Object.entries(values)) await field(label).fill(value);
    },
    /** Types into a picker, and chooses the suggestion whose text matches. */
    async pick(label, typed, suggestion) {
      await field(label).fill(typed);
      await scope.getByRole("option", { name: suggestion }).click();
    },
    /** Follows the navigation. */
    async open(task, title) {
      const link = page.locator("nav").getByRole("link", { name: title, exact: true });
      await page.locator("nav summary").first().waitFor();
      if (!(await link.isVisible())) await page.locator("nav summary", { hasText: task }).click();
      await link.click();
      await page.getByRole("heading", { name: title, exact: true }).waitFor();
    },
    /** The help and the error that assistive technology reads with a field. */
    description: (label) =>
      field(label).evaluate((input) => input.ariaDescribedByElements.map((text) => text.textContent).join(" ")),
    async submit(name = "Save") {
      await button(name, page.locator("dialog")).click();
      await page.locator("dialog form").waitFor({ state: "detached" });
    },
    /** With UPDATE_PICTURES, saves the window as a picture of the manual. */
    async picture(name) {
      const path = new URL(`../../docs/${name}.png`, import.meta.url).pathname;
      await page.mouse.move(0, 0);
      await page.screenshot(process.env.UPDATE_PICTURES ? { path } : {});
    },
    /** Follows a link that opens another tab, and returns the user of that tab. */
    async follow(link) {
      const [tab] = await Promise.all([page.waitForEvent("popup"), link.click()]);
      await tab.waitForLoadState();
      return userOf(tab);
    },
    /** Checks that the page fits a phone. With FED_SCREENSHOTS, saves it at that width and at a desktop's. */
    async screenshot(name) {
      const [folder, size] = [process.env.FED_SCREENSHOTS, page.viewportSize()];
      for (const width of folder ? [375, 1280] : [375]) {
        await page.setViewportSize({ ...size, width });
        const overflow = await page.evaluate(() =>
          Array.from(document.querySelectorAll("html, dialog"), (box) => box.scrollWidth - box.clientWidth),
        );
        assert.equal(Math.max(...overflow), 0, `${name} is wider than ${width} pixels`);
        const fullPage = !(await page.locator("dialog").count());
        if (folder) await page.screenshot({ path: `${folder}/${name}-${width}.png`, fullPage });
      }
      await page.setViewportSize(size);
    },
  };
}

/** Runs the tests in order, each in a new admin session. Script errors and CSP violations fail a test. */
export function suite(title, tests) {
  describe(title, () => {
    let browser;
    before(async () => (browser = await launch()));
    after(() => browser.close());
    for (const [name, body] of Object.entries(tests)) {
      it(name, async () => {
        const page = await browser.newPage({ viewport: { width: 1280, height: 720 }, locale: "en-GB" });
        const errors = [];
        page.setDefaultTimeout(DEADLINE_MS);
        page.on("pageerror", (error) => errors.push(error.message));
        page.context().on("console", (line) => /Content Security Policy/.test(line.text()) && errors.push(line.text()));
        try {
          await page.goto(fed("web"));
          await page.getByText("Signed in as admin").waitFor();
          await body(userOf(page));
          assert.deepEqual(errors, []);
        } catch (error) {
          console.error(name, errors, await page.locator("body").innerText());
          throw error;
        } finally {
          await page.close();
        }
      });
    }
  });
}
