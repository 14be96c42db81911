// The live picture of the federation.

import { getStatus, holds, listEvents, listKinds, listServers, runSql } from "../api.js";
import { callCheckCard, findingNotices, warningsCard } from "../checks.js";
import { card, h, heading, notice, timeline, update } from "../dom.js";
import { setUpCard } from "../first-steps.js";
import { liveCards } from "../live-cards.js";
import { poll } from "../poll.js";
import { serverMap, totalCalls } from "../server-map.js";

/** @import {Traffic} from "../server-map.js" */
/** @import {Page, Server, Status} from "../types.js" */

/** Each request makes every server inspect its Asterisk. */
const FINDINGS_INTERVAL_MS = 10_000;
const TRAFFIC = "SELECT caller_node, coalesce(callee_node, caller_node), count(*) FROM calls GROUP BY 1, 2";

/** @type {(label: string, value: string | number | undefined, href: string) => HTMLElement} */
const figure = (label, value, href) =>
  h("a", { class: "card", href }, h("small", {}, label), h("strong", {}, value?.toLocaleString() ?? "–"));

/** @param {Page} page */
export async function overviewPage({ root, signal }) {
  const [figures, troubles, findings, map, missing, events] = [
    h("div", { class: "figures" }),
    h("div"),
    h("div"),
    h("div"),
    h("small"),
    h("div"),
  ];
  /** @type {{status?: Status, servers?: Server[], traffic?: Traffic[]}} */
  const state = {};

  /** @param {typeof state} change */
  function draw(change) {
    const { status, servers, traffic } = Object.assign(state, change);
    if (!status) return;
    const healthy = status.members.filter((member) => member.state === "up");
    const phones = servers?.reduce((sum, server) => sum + (server.state === "down" ? 0 : server.bindings), 0);
    update(
      figures,
      figure("Servers up", `${healthy.length} of ${status.members.length}`, "#/events"),
      figure("Users", status.counts.users, "#/users"),
      figure("Phones online", phones, "#/users"),
      figure("Calls now", traffic && totalCalls(traffic), "#/calls"),
    );
    update(
      troubles,
      ...status.members.map(({ name, asterisk }) => asterisk?.trouble && notice(`${name}: ${asterisk.trouble}`)),
    );
    update(map, serverMap(status, servers ?? [], traffic ?? []));
  }

  async function loadTraffic() {
    const result = await runSql(TRAFFIC);
    draw({
      traffic: result.rows.map(([from, to, calls]) => ({ from: String(from), to: String(to), calls: Number(calls) })),
    });
    update(
      missing,
      result.missing.length > 0 && `No call data from ${result.missing.map(({ node }) => node).join(", ")}`,
    );
  }

  // Separate loops, so that a query that waits for a dead server does not delay the news of its death.
  root.append(
    heading("Overview", "All servers of your phone system, live"),
    poll(signal, async () => draw({ status: await getStatus() })),
    poll(signal, async () => draw({ servers: await listServers() })),
    poll(signal, loadTraffic),
    poll(signal, async () => update(events, timeline(await listEvents({ last: "6" }), "No events yet."))),
    poll(signal, async () => update(findings, ...(await findingNotices())), FINDINGS_INTERVAL_MS),
    troubles,
    findings,
    figures,
    h("div", { class: "split" }, card("Servers", map, missing), card("Recent events", events)),
    callCheckCard(),
    ...(holds("operator") ? [...liveCards(signal, "trunk"), warningsCard()] : []),
  );
  const steps = holds("admin") && (await setUpCard(await listKinds()));
  if (steps) figures.after(steps);
}
