// The console at h1 while h3 is isolated.

import { suite } from "./browser.js";

suite("the console at the majority", {
  async "names the lost server"(user) {
    await user.sees("2 of 3");
    await user.sees(/Down|Unreachable/, user.page.getByLabel("Server h3"));
    await user.sees("No call data from h3");
    await user.screenshot("server-down");
  },
});
