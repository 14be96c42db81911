// Searches users as the administrator types.

import { holds, searchUsers } from "../api.js";
import { badge, button, failure, h, heading, pagedTable, twoLines } from "../dom.js";
import { addUser, userLink } from "../user-forms.js";

/** @import {FoundUsers, Page} from "../types.js" */

const COLUMNS = ["User", "Numbers", "Location", "Devices", ""];

/** @param {FoundUsers["users"][number]} found */
function row({ user, devices }) {
  const live = devices.flatMap(({ bindings }) => bindings).filter((binding) => binding.live);
  const servers = [...new Set(live.map((binding) => binding.node_name))].join(", ");
  return [
    twoLines(h("a", { href: userLink(user.id) }, user.display_name || user.id), user.display_name && user.id),
    user.numbers.join(", "),
    servers ? badge(`Online at ${servers}`, "good") : badge("Offline"),
    devices.map(({ device }) => device.id).join(", "),
    h(
      "div",
      {},
      user.do_not_disturb && badge("Do not disturb", "warn"),
      user.forward_always && badge(`Forwarded to ${user.forward_always}`, "info"),
    ),
  ];
}

/** @param {string} text */
function resultsFor(text) {
  /** @param {string} after */
  async function load(after) {
    const { users, next } = await searchUsers(text, after);
    return { rows: users.map(row), next };
  }
  return pagedTable(COLUMNS, load, text ? `No user matches "${text}".` : "There are no users yet.");
}

/** @param {Page} page */
export async function usersPage({ root, query, signal }) {
  const input = h("input", {
    type: "search",
    "aria-label": "Search users",
    placeholder: "Search by name, number or ID",
    value: query.get("q") ?? "",
  });
  const results = h("div", { id: "results" });

  // One request at a time: text typed meanwhile is searched next, so results never arrive out of order.
  async function search() {
    if (results.ariaBusy) return;
    results.ariaBusy = "true";
    let text;
    while (text !== input.value && !signal.aborted) {
      text = input.value;
      history.replaceState(null, "", `#/users?${new URLSearchParams({ q: text })}`);
      results.replaceChildren(await resultsFor(text).catch(failure));
    }
    results.ariaBusy = null;
  }

  input.addEventListener("input", search);
  const add = holds("operator") && button("Add user", addUser, { class: "primary" });
  root.append(heading("Users", "People, their numbers and where their phones are", add), input, results);
  input.focus();
  await search();
}
