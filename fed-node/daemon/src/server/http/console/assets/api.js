// The session, and requests to the JSON API.

/** @import {ClusterEvent, Kind, Listing, ListQuery, Server, SqlResult, Stamp} from "./types.js" */
/** @import {ImportReport, Status, StoredRecord, Values} from "./types.js" */

const SESSION_KEY = "fed-session";
const ROLES = ["reader", "registrar", "operator", "admin"];
const TIMEOUT_MS = 70_000;

/** Local while the node has no quorum. Writes compare revisions, so a stale read cannot undo a change. */
let consistency = "linearizable";

export class ApiError extends Error {
  /**
   * @param {number} status
   * @param {string} message
   */
  constructor(status, message) {
    super(message);
    this.status = status;
  }
}

/** @returns {{token: string, role: string, internal_kinds: string[]} | null} */
export const session = () => JSON.parse(localStorage.getItem(SESSION_KEY) ?? "null");

/**
 * Whether the session holds a role. This only hides controls; the node enforces roles.
 * @param {string} role
 */
export const holds = (role) => ROLES.indexOf(session()?.role ?? "") >= ROLES.indexOf(role);

/** @param {string} code */
export async function logIn(code) {
  const response = await send("/console/login", { secret: code }, "");
  localStorage.setItem(SESSION_KEY, await response.text());
}

/** @param {string} token An API token, which is not stored. */
export async function logInWithToken(token) {
  const response = await send("/v1/rpc/CreateLogin", {}, token);
  await logIn((await response.json()).code);
}

export async function logOut() {
  await send("/console/logout", { secret: session()?.token }).finally(forgetSession);
}

function forgetSession() {
  localStorage.removeItem(SESSION_KEY);
  dispatchEvent(new Event("sessionchange"));
}

/**
 * A POST if there is a body, otherwise a GET.
 * @param {string} path
 * @param {Values | Blob} [body] For a file, only the node limits the time.
 * @param {string} [token]
 * @returns {Promise<Response>}
 */
async function send(path, body, token = session()?.token) {
  if (token === undefined) throw new Error("Your session has ended. Sign in again in another tab, then retry.");
  const response = await fetch(path, {
    method: body ? "POST" : "GET",
    headers: { "Content-Type": "application/json", ...(token && { Authorization: `Bearer ${token}` }) },
    ...(body instanceof Blob ? { body } : { body: JSON.stringify(body), signal: AbortSignal.timeout(TIMEOUT_MS) }),
  }).catch((cause) => {
    throw new Error("The server does not respond.", { cause });
  });
  if (response.ok) return response;
  const reply = await response.json().catch(() => null);
  if (response.status === 401 && token === session()?.token) forgetSession();
  throw new ApiError(response.status, reply?.error?.message ?? `The server answered with status ${response.status}.`);
}

/**
 * @template T
 * @param {string} path Below /v1.
 * @param {Values} [body]
 * @returns {Promise<T>}
 */
export const call = async (path, body) => (await send(`/v1/${path}`, body)).json();

/**
 * Reads the map; without a quorum, from the node's local replica.
 * @template T
 * @param {string} path Below /v1.
 * @param {Record<string, string>} [query]
 * @param {Values} [body]
 * @returns {Promise<T>}
 */
export async function read(path, query, body) {
  /** @type {(consistency: string) => Promise<T>} */
  const attempt = (consistency) => call(`${path}?${new URLSearchParams({ ...query, consistency })}`, body);
  return attempt(consistency).catch((error) => (error.status === 503 ? attempt("local") : Promise.reject(error)));
}

/**
 * Applies all of the writes or none.
 * @param {Values[]} writes
 */
export const write = (...writes) => call("batch", { writes });

/**
 * A mailbox with the default options is listed without being stored.
 * @param {{stamp: Stamp}} record
 */
export const isStored = ({ stamp }) => Number(stamp.modified) > 0;

/**
 * The precondition that a record is still as it was read, or still absent.
 * @param {{stamp: Stamp}} [record]
 */
export const unchanged = (record) =>
  record && isStored(record) ? { revision: record.stamp.modified } : { absent: true };

export async function getStatus() {
  /** @type {Status} */
  const status = await call("status");
  consistency = status.quorum ? "linearizable" : "local";
  return status;
}

export async function listServers() {
  /** @type {{nodes: {node: Server}[]}} */
  const { nodes } = await read("nodes");
  return nodes.map(({ node }) => node);
}

/**
 * A read that only the console has; without a quorum, from the node's local replica.
 * @template T
 * @param {string} name
 * @param {Values} [body]
 * @returns {Promise<T>}
 */
export async function query(name, body) {
  /** @type {(local: boolean) => Promise<T>} */
  const attempt = async (local) => (await send(`/console/query/${name}`, { ...body, local })).json();
  return attempt(consistency === "local").catch((error) =>
    error.status === 503 ? attempt(true) : Promise.reject(error),
  );
}

/**
 * @param {string} [kind] Absent for the whole configuration.
 * @returns {Promise<Blob>}
 */
export const exportOf = async (kind) => (await send(kind ? `/v1/export/${kind}` : "/v1/configuration")).blob();

/**
 * @param {string | undefined} kind Absent for the whole configuration.
 * @param {Record<string, string>} options
 * @param {Blob} file
 * @returns {Promise<ImportReport>}
 */
export const importInto = async (kind, options, file) =>
  (await send(`${kind ? `/v1/import/${kind}` : "/v1/configuration"}?${new URLSearchParams(options)}`, file)).json();

/** @type {(kind: string, body: Values) => Promise<Values>} What was typed, read as in a file. */
export const spelt = (kind, body) => query("spell", { kind, body });

/** @type {() => Promise<Kind[]>} Users, devices and the record kinds that the session may read. */
export const listKinds = () => query("kinds");

/** @type {(kind: string, request: Partial<ListQuery>) => Promise<Listing<StoredRecord> & {total: number}>} */
export const search = (kind, request) => query("search", { kind, ...request });

/** @type {(sql: string, map?: string, parameters?: Values, max_rows?: number) => Promise<SqlResult>} */
export const runSql = (sql, map = "", parameters = undefined, max_rows = 1000) =>
  read("sql", {}, { sql, map, parameters, max_rows });

/**
 * The rows of a result as text, by column name.
 * @param {SqlResult} result
 * @returns {Record<string, string>[]}
 */
export const rowsOf = ({ columns, rows }) =>
  rows.map((row) => Object.fromEntries(columns.map((name, index) => [name, String(row[index] ?? "")])));

/**
 * The events that a node remembers, newest first.
 * @param {Record<string, string>} [query]
 * @returns {Promise<ClusterEvent[]>}
 */
export async function listEvents(query) {
  const stream = await (await send(`/v1/events?${new URLSearchParams(query)}`)).text();
  const events = stream
    .split("\n")
    .filter((line) => line.startsWith("data:"))
    .map((line) => JSON.parse(line.slice("data:".length)))
    .reverse();
  if (events[0]?.error) throw new Error(events[0].error.message);
  return events;
}
