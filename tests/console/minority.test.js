// The console at h3 while it is isolated.

import assert from "node:assert/strict";

import { fixture, suite } from "./browser.js";

suite("the console without a quorum", {
  async "shows the local replica and keeps a change that it cannot save"(user) {
    await user.sees("h3 has no quorum");
    await user.seesError(/Server h1 is unreachable from h3.*Server h2 is unreachable from h3/s);
    await user.visit("servers/h1");
    await user.sees("may be the one that is cut off");
    await user.visit(`users?q=${fixture.user}`);
    await user.page.getByRole("link", { name: fixture.user, exact: true }).click();
    await user.click("Edit user");
    await user.fill({ Name: "Unsaved" });
    await user.click("Save");
    await user.seesError(/quorum|leader|majority/);
    assert.equal(await user.field("Name").inputValue(), "Unsaved");
    await user.screenshot("no-quorum");
  },
});
