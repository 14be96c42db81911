// The users, the devices, or the records of one kind.

import { listKinds, rowsOf, runSql, search } from "../api.js";
import { bulkActions } from "../bulk.js";
import { badge, button, h, heading, link, twoLines } from "../dom.js";
import { firstSteps } from "../first-steps.js";
import { listView } from "../list.js";
import { stateBadge, TRUNK_STATES } from "../live-cards.js";
import { titleOf } from "../navigation.js";
import { fieldLabel, isEditable, kindNamed, objectLink } from "../objects.js";
import { poll } from "../poll.js";
import { valueOf } from "../record-facts.js";
import { idField, recordActions } from "../record-forms.js";
import { editObject } from "../user-forms.js";
import { exportFile, hasFiles } from "./files.js";

/** @import {Column} from "../list.js" */
/** @import {Kind, Page, StoredRecord} from "../types.js" */

const MAX_FIELDS = 4;

/** @type {Column<StoredRecord>} */
const LOCATION = {
  label: "Location",
  cell: ({ online_at = [] }) =>
    online_at.length ? badge(`Online at ${online_at.join(", ")}`, "good") : badge("Offline"),
};

/** @type {Column<StoredRecord>[]} */
const USER_COLUMNS = [
  {
    label: "Name",
    sort: "name",
    cell: ({ id, body }) => twoLines(link(objectLink("user", id), String(body.name || id)), Boolean(body.name) && id),
  },
  { label: "Numbers", sort: "numbers", cell: ({ body }) => valueOf({ name: "numbers" }, body.numbers) },
  LOCATION,
  { label: "Service class", sort: "service_class", cell: ({ body }) => String(body.service_class ?? "") },
  {
    label: "",
    cell: ({ body }) =>
      h(
        "div",
        {},
        Boolean(body.do_not_disturb) && badge("Do not disturb", "warn"),
        Boolean(body.forward_always) && badge(`Forwarded to ${body.forward_always}`, "info"),
      ),
  },
];

/** @type {(kind: Kind) => Column<StoredRecord>[]} */
function columnsOf(kind) {
  if (kind.name === "user") return USER_COLUMNS;
  const shown = kind.fields.filter(
    ({ name, type, need }) => name !== "name" && type !== "secret" && need !== "advanced",
  );
  const fields = shown.slice(0, MAX_FIELDS);
  return [
    {
      label: fieldLabel(idField(kind)),
      sort: "id",
      cell: ({ id, body }) => {
        const title = link(objectLink(kind.owner === "user" ? "user" : kind.name, id), String(body.name || id));
        return body.name ? twoLines(title, id) : title;
      },
    },
    ...fields.map((field) => ({
      label: fieldLabel(field),
      sort: field.name,
      cell: (/** @type {StoredRecord} */ { body }) => valueOf(field, body[field.name]),
    })),
    ...(kind.name === "device" ? [LOCATION] : []),
  ];
}

/** @type {(page: Page, name: string) => Promise<void>} */
export async function recordsPage({ root, query, signal }, name) {
  const kinds = await listKinds();
  const [kind, title] = [kindNamed(kinds, name), titleOf(name)];
  const [columns, editable] = [[...columnsOf(kind)], isEditable(kind)];
  /** @type {Record<string, string>[]} */
  let states = [];
  /** @param {StoredRecord} trunk */
  function stateOf({ id }) {
    const own = new Set(states.filter((row) => row.id === id).map(({ state }) => state));
    return h("div", {}, ...Array.from(own, stateBadge));
  }
  if (name === "trunk") columns.push({ label: "State", cell: stateOf });
  if (editable) columns.push({ label: "", cell: (record) => recordActions(kind, record, editObject) });
  const list = listView({
    name: title.toLowerCase(),
    columns,
    load: (request) => search(name, request),
    ifEmpty: firstSteps(kind, kinds),
    address: query,
    key: ({ id }) => id,
    bulk: editable ? bulkActions(kind) : [],
  });
  const controls = [
    hasFiles(kind) && button("Export", () => exportFile(name)),
    hasFiles(kind) && editable && button("Import", () => (location.hash = `#/files?kind=${name}`)),
    editable && button("Add", () => editObject(kind), { class: "primary" }),
  ];
  root.append(heading(title, kind.help, ...controls), list.element);
  await list.reload();
  if (name !== "trunk") return;
  async function loadStates() {
    states = rowsOf(await runSql(TRUNK_STATES, "", { id: "" }));
    await list.reload();
  }
  root.append(poll(signal, loadStates));
}
