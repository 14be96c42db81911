// The events that one node remembers.

import { getStatus, listEvents } from "../api.js";
import { h, heading, timeline, update } from "../dom.js";
import { poll } from "../poll.js";

/** @import {Page} from "../types.js" */

/** @param {Page} page */
export async function eventsPage({ root, signal, query }) {
  const node = query.get("node") ?? "0";
  const observer = h("select", { "aria-label": "Server" }, new Option("Seen by this server", "0"));
  observer.addEventListener("change", () => (location.hash = `#/events?node=${observer.value}`));
  const list = h("div", { class: "card" });
  root.append(
    heading("Events", "Elections, failures and phones that moved, since the server started", observer),
    poll(signal, async () => update(list, timeline(await listEvents({ node }), "No events yet."))),
    list,
  );
  observer.append(...(await getStatus()).members.map(({ id, name }) => new Option(`Seen by ${name}`, String(id))));
  observer.value = node;
}
