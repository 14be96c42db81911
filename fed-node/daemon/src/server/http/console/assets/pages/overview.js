// The live picture of the federation.

import { getStatus, holds, listEvents, listServers, runSql } from "../api.js";
import { callCheckCard, findingNotices, FINDINGS_INTERVAL_MS, listFindings, warningsCard } from "../checks.js";
import { card, h, heading, notice, timeline, update } from "../dom.js";
import { setUpGuide } from "../first-steps.js";
import { liveCards } from "../live-cards.js";
import { poll } from "../poll.js";
import { serverMap, totalCalls } from "../server-map.js";

/** @import {Traffic} from "../server-map.js" */
/** @import {Page, Server, Status} from "../types.js" */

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
      figure("Servers up", `${healthy.length} of ${status.members.length}`, "#/servers"),
      figure("Users", status.counts.users, "#/users"),
      figure("Phones online", phones, "#/users"),
      figure("Calls now", traffic && totalCalls(traffic), "#/calls"),
    );
    update(
      troubles,
      ...status.members.map(({ name, asterisk }) => asterisk?.trouble && notice(`${name}: ${asterisk.trouble}`)),
    );
    update(map, serverMap(status, servers ?? [], traffic ?? [], map.clientWidth));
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

  addEventListener("resize", () => draw({}), { signal });
  const guide = holds("admin") && setUpGuide();
  // Separate loops, so that a query that waits for a dead server does not delay the news of its death.
  root.append(
    heading("Overview", "All servers of your phone system, live", guide && guide.reopen),
    poll(signal, async () => draw({ status: await getStatus() })),
    poll(signal, async () => draw({ servers: await listServers() })),
    poll(signal, loadTraffic),
    poll(signal, async () => update(events, timeline(await listEvents({ last: "6" }), "No events yet."))),
    poll(signal, async () => update(findings, ...findingNotices(await listFindings([]))), FINDINGS_INTERVAL_MS),
    troubles,
    findings,
    figures,
    guide ? guide.element : "",
    h("div", { class: "split" }, card("Servers", map, missing), card("Recent events", events)),
    callCheckCard(),
    ...(holds("operator") ? [...liveCards(signal, "trunk"), warningsCard()] : []),
  );
  if (guide) await guide.load();
}
