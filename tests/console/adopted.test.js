// The first steps after two servers were adopted.

import assert from "node:assert/strict";

import { fed, suite } from "./browser.js";

suite("adopted servers", {
  async "are asked for trunks only once the federation has a user of its own"(user) {
    const steps = user.page.getByLabel("First steps");
    await user.sees("Done", steps.locator("li", { hasText: "Join your next server" }));
    assert.doesNotMatch(await steps.innerText(), /Users|Providers|Trunks|route|Feature codes/);
    await user.screenshot("adopted");

    fed("setting", "set", "emergency_numbers", "911");
    await user.page.reload();
    await user.page.locator(".guide:not([aria-busy])").waitFor({ state: "attached" });
    assert.equal(await steps.count(), 0);

    fed("user", "add", "newcomer", "--number", "7001", "--no-device");
    await user.page.reload();
    await user.sees("Trunks", steps);
  },
});
