// `make bench-console`: the time from a search or a sort of the users until its results are laid out.
// Takes the path of fed-node. The node uses its default ports, so run this in an empty network namespace.

import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { setTimeout as sleep } from "node:timers/promises";

import { launch } from "./browser.js";

const USERS = Number(process.env.USERS || 100_000);
const [ROUNDS, TARGET_MS] = [15, 200];
const DEPARTMENTS = ["Sales", "Support", "Accounts", "Reception", "Warehouse", "Research", "Büro"];

const [binary, folder] = [process.argv[2], mkdtempSync(`${tmpdir()}/fed-bench-console-`)];
const env = {
  FED_CONFIG: "/dev/null",
  FED_DATA_DIR: `${folder}/data`,
  FED_NODE_NAME: "bench",
  FED_PEER_LISTEN: "127.0.0.1:7401",
  FED_ASTERISK_ENABLED: "false",
};

/** @param {string[]} args */
const fed = (...args) => execFileSync(binary, args, { env, encoding: "utf8", stdio: "pipe" }).trim();

async function waitForNode() {
  for (let attempt = 0; ; attempt++) {
    try {
      return fed("health");
    } catch (error) {
      if (attempt === 300) throw error;
      // The polling interval.
      await sleep(200);
    }
  }
}

/**
 * Runs in the page.
 * @param {HTMLElement} control The search box, or a column's button.
 * @param {string} [text]
 */
async function time(control, text) {
  const list = control.closest(".list");
  const isIdle = new Promise((resolve) => {
    new MutationObserver(() => list.ariaBusy || resolve()).observe(list, { attributeFilter: ["aria-busy"] });
  });
  const started = performance.now();
  if (text === undefined) control.click();
  else Object.assign(control, { value: text }).dispatchEvent(new Event("input"));
  await isIdle;
  // Reading innerText forces the layout.
  return { shown: list.innerText, ms: performance.now() - started };
}

/** @param {import("playwright-core").Page} page */
async function measure(page) {
  await page.goto(fed("web"));
  await page.getByText("Signed in as").waitFor();
  await page.goto(new URL("#/users", page.url()).href);
  await page.getByText("There are none yet").waitFor();
  const rows = Array.from(
    { length: USERS },
    (_, n) => `u${n},${DEPARTMENTS[n % DEPARTMENTS.length]} Desk ${n},${1e6 + n},u${n},secret-${n}`,
  );
  writeFileSync(`${folder}/users.csv`, ["user,name,numbers,device,password", ...rows].join("\n"), { mode: 0o600 });
  fed("user", "import", `${folder}/users.csv`);

  /** @type {(text: string, expected: string) => Promise<number>} */
  const search = async (text, expected, control = page.getByRole("searchbox")) => {
    const { shown, ms } = await control.evaluate(time, text);
    assert.ok(shown.includes(expected), `${text}: ${shown}`);
    return Math.round(ms);
  };
  console.log(`${USERS} users; the search that builds the index: ${await search("desk", "Desk 0")} ms`);
  const last = USERS - 1;
  const cases = {
    "common word": () => search("sales", "Sales Desk 0"),
    "last user's number": () => search(String(1e6 + last), `u${last}`),
    "two words": () => search(`desk ${last}`, `u${last}`),
    "no match": () => search("nobody", "Nothing matches"),
    "just renamed": (round) => {
      fed("user", "set", "u1", "--name", `Renamed ${round}`);
      return search("renamed", `Renamed ${round}`);
    },
    "all, sorted by name": async (round) => {
      await search("", "1–50");
      return search(undefined, round % 2 ? "Warehouse" : "Accounts", page.getByRole("button", { name: "Name" }));
    },
  };
  for (const [name, run] of Object.entries(cases)) {
    const times = [];
    for (let round = 0; round < ROUNDS; round++) times.push(await run(round));
    const median = times.sort((a, b) => a - b)[Math.floor(ROUNDS / 2)];
    console.log(`${name}: median ${median} ms, worst ${times.at(-1)} ms (target ${TARGET_MS} ms)`);
    if (median > TARGET_MS) process.exitCode = 1;
  }
}

process.on("exit", () => rmSync(folder, { recursive: true }));
fed("init");
const browser = await launch();
const node = spawn(binary, ["run"], { env, stdio: "ignore" });
const exited = once(node, "exit");
try {
  await waitForNode();
  await measure(await browser.newPage());
} finally {
  node.kill();
  await Promise.all([exited, browser.close()]);
}
