// Lists the record kinds.

import { listKinds } from "../api.js";
import { badge, h, heading, labelOf } from "../dom.js";
import { collapsed } from "../form.js";
import { isInternal } from "../record-forms.js";

/** @import {Kind, Page} from "../types.js" */

/** @param {Kind} kind */
const tile = ({ name, help, count }) =>
  h(
    "a",
    { class: "card", href: `#/records/${name}` },
    h("header", {}, h("h2", {}, labelOf(name)), badge(count, count ? "info" : "")),
    h("small", {}, help),
  );

/** @param {Kind[]} kinds */
const tiles = (kinds) => h("div", { class: "tiles" }, ...kinds.map(tile));

/** @param {Page} page */
export async function kindsPage({ root }) {
  root.append(heading("Configuration", "Groups, queues, rooms and everything else that the servers share"));
  const kinds = (await listKinds()).sort((a, b) => a.name.localeCompare(b.name));
  root.append(tiles(kinds.filter((kind) => !isInternal(kind))));
  if (kinds.some(isInternal)) root.append(collapsed("Maintained by the servers", tiles(kinds.filter(isInternal))));
}
