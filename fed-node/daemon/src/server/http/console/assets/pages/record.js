// One record: its values, warnings, live state and call flow.

import { listKinds } from "../api.js";
import { capitalize, card, h, heading } from "../dom.js";
import { flowChart, loadFlow } from "../flow-chart.js";
import { liveCards } from "../live-cards.js";
import { findObject, kindNamed, nounOf, objectLink } from "../objects.js";
import { recordFacts, recordWarnings } from "../record-facts.js";
import { recordActions } from "../record-forms.js";

/** @import {Page} from "../types.js" */

/** @type {(page: Page, name: string, id: string) => Promise<void>} */
export async function recordPage({ root, signal }, name, id) {
  const kind = kindNamed(await listKinds(), name);
  const record = await findObject(name, id);
  if (!record) throw new Error(`There is no ${nounOf(name)} ${id}.`);
  if (["user", "device"].includes(name)) return location.replace(objectLink("user", record.body.user ?? id));
  const troubles = h("div");
  root.append(
    heading(
      String(record.body.name || id),
      capitalize(nounOf(name)) + (record.body.name ? ` ${id}` : ""),
      recordActions(kind, record),
    ),
    troubles,
    card("Configuration", recordFacts(kind, record)),
    ...liveCards(signal, name, id),
  );
  troubles.append(...(await recordWarnings(name, id)));
  const flow = (kind.takes_calls || name === "inbound-route") && (await loadFlow(name, id));
  if (flow && flow.next.length) root.append(card("Call flow", flowChart(flow)));
}
