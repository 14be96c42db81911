// Every page of the console at h1. The caller at h1 talks to the callee, who has moved from h3 to h2.

import assert from "node:assert/strict";

import { fed, fixture, suite } from "./browser.js";

const { caller, callee, markup } = fixture;

const request = (user, token, path, body, headers) =>
  fetch(new URL(path, user.page.url()), {
    method: body ? "POST" : "GET",
    headers: { "Content-Type": "application/json", Authorization: `Bearer ${token}`, ...headers },
    body: JSON.stringify(body),
  });

suite("the web console", {
  async "shows servers, locations, moves and calls, with markup as text"(user) {
    await user.page.getByLabel(/calls? between h1 and h2/).waitFor();
    await user.sees("3 of 3");
    await user.sees(`Healthy · Asterisk ${fixture.version}`, user.page.getByLabel("Server h2"));
    await user.sees("leader", user.page.locator(".server-map"));
    await user.sees("No test calls have been placed yet.");
    await user.click("Test now");
    await user.sees("OK", user.row("h3 → h2"));
    await user.sees(/Fix: |None at this server/, user.page.getByLabel("Warnings"));
    await user.sees("Trunk", user.page.getByLabel("Trunk state"));
    await user.screenshot("overview");

    await user.visit("users");
    await user.fill({ "Search users": "ONERROR img" });
    await user.sees(fixture.name, user.row(caller.id));
    await user.fill({ "Search users": callee.number });
    await user.row(caller.id).waitFor({ state: "detached" });
    await user.sees("Online at h2", user.row(callee.id));
    await user.page.getByRole("link", { name: callee.id }).click();
    await user.sees(markup, user.page.getByLabel("Devices"));
    await user.sees(`${callee.id} moved from h3 to h2`);
    await user.screenshot("user");

    await user.page.getByRole("link", { name: "Explain a call" }).click();
    await user.sees(`${callee.id} at h2`, user.page.getByLabel("What happens"));
    await user.screenshot("route");
    await user.fill({ "Dialled number": "nobody" });
    await user.click("Explain");
    await user.sees(/refused.*SIP 404/);

    await user.visit("events");
    await user.field("Server").selectOption({ label: "Seen by h2" });
    await user.sees(`${callee.id} moved from h3 to h2`);
    await user.screenshot("events");

    await user.visit("calls");
    await user.sees("h1 → h2", user.row(caller.number));
    await user.sees(fixture.name, user.row(caller.number));
    await user.screenshot("calls");
    const hangUp = async () => {
      await user.click("Hang up", user.row(callee.number));
      await user.submit("Hang up");
      await user.row(callee.number).waitFor({ state: "detached" });
    };
    await hangUp();
    await user.click("Place a call");
    await user.fill({ From: caller.id, To: callee.number });
    await user.submit("Call");
    await user.sees("h1 → h2", user.row(callee.number));
    await hangUp();
  },

  async "adds, edits and deletes users and devices"(user) {
    await user.visit("users");
    await user.click("Add");
    await user.fill({
      Name: "Zoë Example",
      "User ID": "zoe",
      Numbers: caller.number,
      "SIP password": "first pässword",
    });
    await user.field("Give this user voicemail").check();
    await user.click("Save");
    await user.seesError(caller.number);
    await user.screenshot("add-user");
    await user.fill({ Numbers: "4801", "Numbers 2": "4802" });
    await user.submit();
    await user.sees("first pässword");
    await user.screenshot("phone-settings");
    await user.click("Done");
    await user.sees("Max messages", user.page.getByLabel("Voicemail"));

    await user.click("Edit user");
    await user.fill({ Name: "Overwritten" });
    fed("user", "set", "zoe", "--ring-timeout", "17");
    await user.click("Save");
    await user.seesError(/changed/);
    user.page.once("dialog", (question) => question.accept());
    await user.click("Cancel");
    await user.click("Edit user");
    await user.fill({ "Forward when busy to": callee.number });
    await user.submit();
    await user.sees(callee.number, user.page.getByLabel("Call handling"));
    await user.sees(/^17$/, user.page.getByLabel("Call handling"));

    // Afterwards the lab registers phones with these credentials.
    await user.click("Edit", user.row("zoe"));
    await user.page.getByText("Advanced").click();
    await user.field("Codecs").selectOption("ulaw");
    await user.submit();
    assert.match(fed("device", "show", "zoe"), /ulaw/);
    await user.click("Add device");
    await user.click("Generate");
    await user.page.getByText("Advanced").click();
    await user.fill({ "Device ID": "zoe-desk", "Authentication name": "desk7" });
    await user.screenshot("add-device");
    await user.submit();
    await user.click("Done");
    await user.click("Edit", user.row("zoe-desk"));
    await user.fill({ "SIP password": "changed password" });
    await user.submit();
    await user.click("Done");

    await user.visit("users?q=ZOË");
    await user.sees("4801, 4802");
    await user.visit(`users/${caller.id}`);
    await user.click("Delete", user.row(caller.id));
    await user.submit("Delete");
    await user.sees("No devices yet");
    await user.click("Delete user");
    await user.submit("Delete");
    await user.fill({ "Search users": "onerror" });
    await user.sees("Nothing matches");
    await user.visit("audit");
    await user.sees("Local administrator", user.row(`user_deleted ${caller.id}`));
    await user.sees("console login as admin");
    await user.screenshot("audit");
  },

  async "generates a form for every record kind"(user) {
    const token = await user.token();
    const get = async (path) => (await request(user, token, `/v1/${path}`)).json();
    const { kinds } = await get("kinds");
    await user.page.locator("nav summary").first().waitFor();
    const links = await user.page.locator("nav a").evaluateAll((all) => all.map((link) => link.hash));
    const internal = await user.page.evaluate(() => JSON.parse(localStorage.getItem("fed-session")).internal_kinds);
    await user.page.setViewportSize({ width: 375, height: 720 });
    for (const kind of kinds.filter(({ name }) => !internal.includes(name))) {
      assert.ok(kind.owner || links.includes(`#/records/${kind.name}`), kind.name);
      await user.visit(`records/${kind.name}`);
      await user.page.locator(".list:not([aria-busy])").waitFor();
      await user.screenshot(`list-${kind.name}`);
      await user.click("Add");
      const dialog = user.page.locator("dialog[open]");
      await dialog.waitFor();
      assert.equal(await dialog.locator(".field").count(), kind.fields.length + 1, kind.name);
      assert.doesNotMatch(await user.page.locator("body").textContent(), / --[a-z]|fed-node/, kind.name);
      await user.screenshot(`form-${kind.name}`);
      await user.page.keyboard.press("Escape");
    }

    await user.visit("records/group");
    await user.click("Add");
    await user.fill({ ID: "w b", Numbers: callee.number, Members: "nobody", "Ring timeout": "nine" });
    await user.click("Save");
    await user.seesError(/(?=.*ID: )(?=.*Numbers: .*in use)(?=.*Members: .*nobody)(?=.*Ring timeout: )/s);
    assert.match(await user.description("Members"), /nobody does not exist/);
    await user.screenshot("record-form");
    await user.fill({ ID: "web", Numbers: "4810", Members: callee.id, "Ring timeout": "9" });
    await user.field("Strategy").selectOption("in-order");
    await user.submit();
    const { body } = await get("records/group/web");
    assert.deepEqual([body.member, body.strategy, body.ring_timeout], [[callee.id], "in-order", 9]);
    await user.sees("4810", user.page.getByLabel("Configuration"));
    await user.click("Delete");
    await user.submit("Delete");
    assert.equal((await get("records/group/web")).error.status, "NOT_FOUND");

    await user.visit("records/profile");
    await user.click("Add");
    await user.fill({ ID: "web" });
    await user.page.locator("dialog textarea").fill("dtmf_mode");
    await user.click("Save");
    await user.seesError("name = value");
    await user.page.locator("dialog textarea").fill("dtmf_mode = info");
    await user.submit();
    await user.sees("dtmf_mode = info", user.page.getByLabel("Configuration"));

    await user.visit(`users/${callee.id}`);
    await user.click("Set up", user.page.getByLabel("Voicemail"));
    await user.fill({ PIN: "482913" });
    await user.submit();
    await user.click("Edit", user.page.getByLabel("Voicemail"));
    assert.equal(await user.field("PIN").inputValue(), "");
    await user.fill({ "Max messages": "7" });
    await user.submit();
    const mailbox = (await get(`records/voicemail/${callee.id}?with_secrets=true`)).body;
    assert.deepEqual([mailbox.pin, mailbox.max_messages], ["482913", 7]);

    await user.page.getByRole("link", { name: "Explain a call" }).click();
    const steps = user.page.getByLabel("What happens");
    await user.sees(`Record a message (${callee.id})`, steps);
    assert.doesNotMatch(await steps.innerText(), /for 1 s/);
  },

  async "uploads and plays a sound"(user) {
    const file = (name) => new URL(`../../fed-node/tests/fixtures/sounds/${name}`, import.meta.url).pathname;
    await user.visit("records/sound");
    await user.click("Add");
    await user.fill({ ID: "welcome" });
    await user.field("Audio").setInputFiles({ name: "tone.flac", mimeType: "audio/flac", buffer: Buffer.from("fLaC") });
    await user.seesError("FLAC is not supported: convert it");
    await user.field("Audio").setInputFiles(file("tone.mp3"));
    await user.sees("Uploaded 0.5 s");
    await user.click("Play");
    await user.page.waitForFunction(() => document.querySelector("audio")?.duration > 0.4);
    await user.screenshot("sound-form");
    await user.submit();
    assert.match(fed("sound", "show", "welcome"), /[0-9a-f]{64}/);
  },

  async "runs SQL"(user) {
    const result = user.page.getByLabel("Result");
    await user.visit("sql");
    await user.sees(/^channels$/, user.page.getByLabel("Tables"));
    for (const example of ["Phones per server", "Offline devices", "Calls of the last day"]) {
      await user.click(example);
      await user.sees(/rows? in/, result);
    }
    await user.screenshot("sql");
    await user.fill({ Query: "SELECT * FROM nowhere" });
    await user.click("Run");
    await user.seesError("nowhere");
    await user.page.getByText("Map-reduce").click();
    await user.fill({ "Map query": "SELECT 7 AS n", Query: `SELECT '${markup}' || sum(n) FROM results` });
    await user.page.keyboard.press("Control+Enter");
    await user.sees(`${markup}21`, result);
  },

  async "enforces one-time links, roles, origins and the content security policy"(user) {
    const status = async (...args) => (await request(user, ...args)).status;
    const admin = await user.token();
    const change = { writes: [{ change: { put_user: { user: { id: "mallory" } } } }], dry_run: true };
    assert.equal(await status(admin, "/v1/batch", change), 200);
    for (const headers of [{ Origin: "http://127.0.0.1:1" }, { Origin: "null" }, { "Sec-Fetch-Site": "same-site" }]) {
      assert.equal(await status(admin, "/v1/batch", change, headers), 403, JSON.stringify(headers));
    }
    assert.equal(await user.page.evaluate(async () => (await fetch("/v1/users")).status), 401);
    assert.equal(await status(admin, "/v1/rpc/CreateLogin", {}), 403);
    assert.equal(await status(admin, "/v1/rpc/SearchUsers", { query: "x".repeat(201) }), 400);
    assert.equal(await status("", "/console/login", { secret: 1 }), 400);
    await assert.rejects(
      user.page.evaluate(() => (document.body.innerHTML = "<b>")),
      /TrustedHTML/,
    );

    const stream = await request(user, admin, "/v1/events?follow=true");
    await user.click("Sign out");
    await user.sees("Sign in to");
    assert.equal(await status(admin, "/v1/users"), 401);
    assert.match(await stream.text(), /UNAUTHENTICATED/);

    const link = fed("web", "--role", "reader");
    await user.page.goto(link);
    await user.sees("Signed in as reader");
    assert.doesNotMatch(user.page.url(), /login/);
    await user.visit(`users/${callee.id}`);
    await user.sees("Online at h2");
    assert.deepEqual(await user.page.locator("main").getByRole("button").allInnerTexts(), []);
    const upload = await fetch(new URL("/v1/import/user", user.page.url()), {
      method: "POST",
      headers: { Authorization: `Bearer ${await user.token()}` },
      body: "user\nmallory\n",
    });
    assert.equal(upload.status, 403);
    assert.equal(await status(await user.token(), "/console/query/search", { kind: "phone" }), 403);
    assert.equal(await status(await user.token(), "/v1/batch", change), 403);
    await user.visit("audit");
    await user.seesError("needs the role operator");
    await user.click("Sign out");
    await user.sees("Sign in to");
    await user.page.goto(link);
    await user.seesError("already used");
    await user.screenshot("login");

    const token = fed("token", "create", "--name", "office", "--role", "operator", "--without-certificate");
    assert.equal(await status(token, "/v1/rpc/CreateLogin", { role: "admin" }), 403);
    await user.page.getByText("Use a token instead").click();
    await user.fill({ Token: token });
    await user.click("Sign in");
    await user.sees("Signed in as operator");
    fed("token", "revoke", token.split(".")[1], "--yes");
    await user.sees("Sign in to");
  },
});
