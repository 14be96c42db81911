// The ways of outside calls, from each DID to people.

import { listKinds, search } from "../api.js";
import { failure, heading } from "../dom.js";
import { firstSteps } from "../first-steps.js";
import { flowChart, loadFlow } from "../flow-chart.js";
import { listView } from "../list.js";
import { kindNamed } from "../objects.js";

/** @import {ListQuery, Page} from "../types.js" */

const KIND = "inbound-route";

/** @param {ListQuery} request */
async function load(request) {
  const { rows, total } = await search(KIND, request);
  return { total, rows: await Promise.all(rows.map(({ id }) => loadFlow(KIND, id).then(flowChart, failure))) };
}

/** @param {Page} page */
export async function flowPage({ root, query }) {
  const kinds = await listKinds();
  const list = listView({
    name: "DIDs",
    columns: [{ label: "", cell: (/** @type {HTMLElement} */ chart) => chart }],
    load,
    ifEmpty: firstSteps(kindNamed(kinds, KIND), kinds),
    address: query,
    pageSize: 10,
  });
  list.element.classList.add("charts");
  root.append(heading("Flow chart", "Where outside calls go, from each DID to people"), list.element);
  await list.reload();
}
