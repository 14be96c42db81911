// What the pickers offer for references, destinations, numbers and time zones.

import { listKinds, listServers, search } from "./api.js";
import { capitalize, fold } from "./dom.js";
import { nounOf } from "./objects.js";

/** @import {Suggestion} from "./picker.js" */
/** @import {Field, StoredRecord} from "./types.js" */

const PER_KIND = 8;

/** @param {StoredRecord} record */
const numbersOf = ({ body }) => [body.numbers ?? body.number ?? []].flat().map(String);

/** @type {(kind: string, record: StoredRecord, value: string) => Suggestion} */
const suggestion = (kind, record, value) => ({
  value,
  title: String(record.body.name || record.id),
  detail: [capitalize(nounOf(kind)), ...numbersOf(record)].join(" · "),
});

/**
 * The best matches of each kind. `KIND:TEXT` searches that kind alone.
 * @param {string[]} kinds
 * @param {string} typed
 */
async function find(kinds, typed) {
  const only = kinds.find((kind) => typed.startsWith(`${kind}:`));
  const [query, limit] = [typed.replace(/^[a-z-]+:/, ""), kinds.length > 1 ? PER_KIND : 4 * PER_KIND];
  const found = (only ? [only] : kinds).map(async (kind) => {
    const { rows } = await search(kind, { query, limit });
    // Other fields match too, such as the members of a queue.
    const isNamed = (/** @type {StoredRecord} */ row) =>
      kind === "user" || fold([row.id, ...numbersOf(row)].join(" ")).includes(fold(query));
    return rows.filter(isNamed).map((record) => ({ kind, record }));
  });
  return (await Promise.all(found)).flat();
}

const callTakers = async () => [
  "user",
  ...(await listKinds()).filter((kind) => kind.takes_calls && kind.count).map(({ name }) => name),
];

/** @type {Record<string, (typed: string, kinds: string[]) => Promise<Suggestion[]>>} */
const SOURCES = {
  async reference(typed, kinds) {
    if (kinds[0] === "node") {
      const names = (await listServers()).map(({ name }) => name).filter((name) => fold(name).includes(fold(typed)));
      return names.map((name) => ({ value: name, title: name, detail: "Server" }));
    }
    const found = await find(kinds, typed);
    return found.map(({ kind, record }) =>
      suggestion(kind, record, kind === kinds[0] ? record.id : `${kind}:${record.id}`),
    );
  },

  async destination(typed) {
    const found = await find([...new Set([...(await callTakers()), "sound"])], typed);
    const places = found.flatMap(({ kind, record }) => {
      const { id, has_mailbox } = record;
      if (kind === "sound") return [{ value: `announcement:${id}`, title: id, detail: "Announcement, then hang up" }];
      const place = suggestion(kind, record, kind === "user" ? id : `${kind}:${id}`);
      return has_mailbox ? [place, { ...place, value: `mailbox:${id}`, detail: "Voicemail" }] : [place];
    });
    const [, outside] = /^(?:forward:)?(\+?\d{3,})$/.exec(typed) ?? [];
    return [...places, ...(outside ? [{ value: `forward:${outside}`, title: outside, detail: "Outside number" }] : [])];
  },

  async dialled(typed) {
    const found = await find(await callTakers(), typed);
    return found.flatMap(({ kind, record }) =>
      numbersOf(record)
        .slice(0, 1)
        .map((number) => suggestion(kind, record, number)),
    );
  },

  async time_zone(typed) {
    const zones = new Set([localTimeZone(), "UTC", ...Intl.supportedValuesOf("timeZone")]);
    const matches = [...zones].filter((zone) => fold(zone).includes(fold(typed).replaceAll(" ", "_")));
    return matches.map((zone) => ({ value: zone, title: zone }));
  },
};

export const localTimeZone = () => Intl.DateTimeFormat().resolvedOptions().timeZone;

/**
 * @param {Field["input"]} input
 * @returns {((typed: string) => Promise<Suggestion[]>) | undefined}
 */
export function suggestionsFor(input) {
  const source = SOURCES[input?.name ?? ""];
  return source && ((typed) => source(typed, input?.of ?? []));
}
