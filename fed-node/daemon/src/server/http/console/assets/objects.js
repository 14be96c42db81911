// Users, devices and records behind one interface: how each is read, written and linked to.

import { holds, listServers, read, session, unchanged } from "./api.js";
import { labelOf } from "./dom.js";

/** @import {Field, Kind, Stamp, StoredRecord, Values} from "./types.js" */

/** What one object of a kind is called, where that is not the name of the kind. */
const NOUNS = new Map([
  ["assignment", "assigned server"],
  ["class", "service class"],
  ["domain", "DNS domain"],
  ["group", "ring group"],
  ["iax2-secret", "IAX2 password"],
  ["music", "hold music"],
  ["phone", "desk phone"],
  ["room", "conference room"],
  ["smtp", "mail server"],
  ["user-blocklist", "blocked callers"],
  ["user-options", "call options"],
]);

/** @param {string} kind */
export const nounOf = (kind) => NOUNS.get(kind) ?? kind.replaceAll("-", " ");

/** @param {string} kind */
export const listLink = (kind) => (kind === "user" ? "#/users" : `#/records/${kind}`);

/** @type {(kind: string, id: unknown) => string} */
export const objectLink = (kind, id) => `${listLink(kind)}/${encodeURIComponent(String(id))}`;

/** @param {Field} field */
export const fieldLabel = (field) => field.label ?? labelOf(field.name);

/**
 * Whether the nodes maintain the records of a kind themselves.
 * @param {Kind} kind
 */
export const isInternal = (kind) => Boolean(session()?.internal_kinds.includes(kind.name));

/** @param {Kind} kind */
export const isEditable = (kind) => holds(kind.write_role) && !isInternal(kind);

/** @type {(kinds: Kind[], name: string) => Kind} */
export function kindNamed(kinds, name) {
  const kind = kinds.find((kind) => kind.name === name);
  if (!kind) throw new Error("This kind of record does not exist, or your role may not read it.");
  return kind;
}

/** @param {Kind} kind */
export const defaults = (kind) =>
  Object.fromEntries(kind.fields.map((field) => [field.name, field.need === "required" ? undefined : field.default]));

/**
 * @param {unknown} value The value of a field.
 * @returns {string}
 */
export function display(value) {
  if (typeof value === "boolean") return value ? "Yes" : "No";
  if (Array.isArray(value)) return value.join(", ");
  if (value && typeof value === "object") return display(Object.entries(value).map((entry) => entry.join(" = ")));
  return String(value ?? "");
}

/**
 * The current state of an object, with the fields of its kind's description.
 * @param {string} kind
 * @param {string} id
 * @returns {Promise<StoredRecord | undefined>}
 */
export async function findObject(kind, id) {
  const path = ["user", "device"].includes(kind) ? `${kind}s` : `records/${kind}`;
  /** @type {{user?: Values, device?: Values, body?: Values, stamp: Stamp} | undefined} */
  const found = await read(`${path}/${encodeURIComponent(id)}`).catch((error) =>
    error.status === 404 ? undefined : Promise.reject(error),
  );
  if (!found) return undefined;
  if (!found.user) return { id, body: found.device ?? found.body ?? {}, stamp: found.stamp };
  const { display_name, ring_timeout_s, preferred_nodes, ...rest } = found.user;
  const ids = /** @type {number[]} */ (preferred_nodes);
  const servers = ids.length ? await listServers() : [];
  const names = ids.map((id) => servers.find((server) => server.id === id)?.name ?? String(id));
  return {
    id,
    body: { ...rest, name: display_name, ring_timeout: ring_timeout_s, preferred_nodes: names },
    stamp: found.stamp,
  };
}

/** @param {string[]} nodes Names or ids. */
async function nodeIds(nodes) {
  const servers = nodes.every(Number) ? [] : await listServers();
  return nodes.map((node) => {
    const id = Number(node) || servers.find(({ name }) => name === node)?.id;
    if (!id) throw new Error(`There is no server ${node}.`);
    return id;
  });
}

/**
 * The write that stores an object, unless it has changed since `previous` was read.
 * @param {string} kind
 * @param {string} id
 * @param {Values} body
 * @param {{stamp: Stamp}} [previous] Absent for a new object.
 * @returns {Promise<Values>}
 */
export async function putOf(kind, id, body, previous) {
  const expect = unchanged(previous);
  const set = Object.fromEntries(Object.entries(body).filter(([, value]) => value !== null));
  if (kind === "device") return { change: { put_device: { device: { ...set, id, md5_ha1: undefined }, expect } } };
  if (kind !== "user") return { put: { kind, id, body: set, expect } };
  const { name, ring_timeout, preferred_nodes = [], ...rest } = set;
  const nodes = await nodeIds(/** @type {string[]} */ (preferred_nodes));
  const user = { ...rest, id, display_name: name, ring_timeout_s: ring_timeout, preferred_nodes: nodes };
  return { change: { put_user: { user, expect } } };
}

/** @type {(kind: string, record: {id: string, stamp: Stamp}) => Values} */
export function deleteOf(kind, record) {
  const target = { id: record.id, expect: unchanged(record) };
  return ["user", "device"].includes(kind)
    ? { change: { [`delete_${kind}`]: target } }
    : { delete: { kind, ...target } };
}
