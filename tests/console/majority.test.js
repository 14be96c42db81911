// The console at h1 while h3 is isolated.

import assert from "node:assert/strict";

import { suite } from "./browser.js";

suite("the console at the majority", {
  async "names the lost server"(user) {
    await user.sees("2 of 3");
    await user.sees(/Down|Unreachable/, user.page.getByLabel("Server h3"));
    await user.sees("No call data from h3");
    await user.screenshot("server-down");
  },

  async "has a banner on every page that leads to the remedy"(user) {
    await user.page.setViewportSize({ width: 375, height: 700 });
    for (const path of ["", "users", "settings", "servers"]) {
      await user.visit(path);
      await user.seesError(/Server h3 is (down|unreachable from h1)/);
    }
    await user.sees(/Down|Unreachable/, user.row("h3"));
    await user.page.getByRole("link", { name: "What to do" }).click();
    await user.sees("No data from h3", user.page.getByLabel("Calls"));
    await user.sees("Nothing is checked", user.page.getByLabel("Findings"));
    await user.screenshot("server-page-down");
    const manual = await user.follow(user.page.getByLabel("What to do").getByRole("link", { name: "replace it" }));
    assert.match(await manual.page.title(), /Replac/);
  },
});
