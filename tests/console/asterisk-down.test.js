// The console at h1 after the Asterisk of h3 was killed.

import { suite } from "./browser.js";

suite("a server whose Asterisk is down", {
  async "is named in the banner, which leads to the remedy"(user) {
    await user.page.setViewportSize({ width: 375, height: 700 });
    await user.visit("users");
    await user.seesError("Asterisk is down at h3.");
    await user.page.getByRole("link", { name: "What to do" }).click();
    await user.sees("systemctl status asterisk", user.page.getByLabel("What to do"));
    await user.sees("No phone is online here.");
    await user.sees("Nothing is checked", user.page.getByLabel("Findings"));
    await user.screenshot("asterisk-down");
  },
});
