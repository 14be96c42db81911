// Shows the values of a record, with links to what they name, and its warnings.

import { call } from "./api.js";
import { capitalize, facts, h, link, notice } from "./dom.js";
import { display, fieldLabel, objectLink } from "./objects.js";
import { soundPlayer } from "./sound-input.js";

/** @import {Child} from "./dom.js" */
/** @import {Field, Kind, StoredRecord} from "./types.js" */

/** The kind of the object behind each prefix of a destination that is not itself a kind. */
const PREFIXES = new Map([
  ["mailbox", "user"],
  ["announcement", "sound"],
  ["forward", ""],
]);
const MOST_IN_A_CELL = 6;
const MOST_IN_A_FACT = 1000;

/** @type {(field: Field, text: string) => Child} */
function item({ input }, text) {
  if (!["reference", "destination", "key"].includes(input?.name ?? "")) return text;
  // Such as trunks with weights.
  if (input?.of && /[+:]/.test(text) && !input.of.includes(text.split(":")[0])) return text;
  const [, prefix = input?.of?.[0], id] = /^(?:.=)?(?:([a-z-]+):)?(.*)/.exec(text) ?? [];
  const kind = PREFIXES.get(prefix ?? "") ?? prefix;
  return kind && kind !== "node" ? link(objectLink(kind, id), text) : text;
}

/** @type {(field: Field, value: unknown, most?: number) => Child} */
export function valueOf(field, value, most = MOST_IN_A_CELL) {
  if (field.input?.name === "audio") return value ? soundPlayer(String(value)) : "";
  const entries = field.type === "map" ? Object.entries(value ?? {}).map((entry) => entry.join(" = ")) : [value].flat();
  const texts = entries.map(display).filter(Boolean);
  const items = texts.slice(0, most).flatMap((text, index) => [index > 0 && ", ", item(field, text)]);
  return texts.length > 0 && h("span", {}, ...items, texts.length > most && ` and ${texts.length - most} more`);
}

/**
 * The fields that are set. Advanced ones are left out while they have their default.
 * @param {Kind} kind
 * @param {StoredRecord} record
 */
export function recordFacts(kind, { body }) {
  const shown = kind.fields.filter(
    (field) => field.need !== "advanced" || display(body[field.name]) !== display(field.default),
  );
  return facts(shown.map((field) => [fieldLabel(field), valueOf(field, body[field.name], MOST_IN_A_FACT)]));
}

/** @type {(kind: string, id: string) => Promise<HTMLElement[]>} Why a record cannot work. */
export async function recordWarnings(kind, id) {
  /** @type {{warnings: {text: string}[]}} */
  const { warnings } = await call(`warnings?${new URLSearchParams({ kind, id })}`);
  return warnings.map(({ text }) => notice(capitalize(text)));
}
