// The parts of the JSON API that the console uses; the .proto files describe them. Only the type checker reads this.

/**
 * @typedef {object} Page What the router passes to a page.
 * @property {HTMLElement} root
 * @property {AbortSignal} signal Aborted when the page is left.
 * @property {string} id The second segment of the path.
 * @property {URLSearchParams} query
 */

/**
 * @typedef {object} User
 * @property {string} id
 * @property {string} display_name
 * @property {string[]} numbers
 * @property {string} ring
 * @property {number} ring_timeout_s
 * @property {boolean} do_not_disturb
 * @property {string} [service_class]
 * @property {string} [forward_always]
 * @property {string} [forward_busy]
 * @property {string} [forward_no_answer]
 * @property {string} [forward_offline]
 */

/**
 * @typedef {object} Status
 * @property {string} node_name
 * @property {number} leader
 * @property {boolean} quorum
 * @property {boolean} low_space
 * @property {Member[]} members
 * @property {{users: number, devices: number}} counts
 */

/**
 * @typedef {object} Member
 * @property {number} id
 * @property {string} name
 * @property {string} role
 * @property {string} state
 * @property {string} asterisk_version
 * @property {{trouble: string}} [asterisk]
 */

/**
 * @typedef {object} SqlResult
 * @property {string[]} columns
 * @property {(string | number | null)[][]} rows
 * @property {boolean} truncated
 * @property {{node: string, reason: string}[]} missing
 */

/**
 * @typedef {Record<string, unknown>} Values
 * @typedef {{modified: number}} Stamp
 * @typedef {{user: User, stamp: Stamp}} UserRecord
 * @typedef {{id: string, user: string, technology: string}} Device
 * @typedef {{contact: string, node_name: string, live: boolean, user_agent: string}} Binding
 * @typedef {{device: Device, stamp: Stamp, bindings: Binding[]}} DeviceRecord
 * @typedef {{users: {user: User, devices: DeviceRecord[]}[], next: string}} FoundUsers
 * @typedef {{id: number, name: string, state: string, sip_address: string, bindings: number}} Server
 * @typedef {{ago_ms: number, kind: string, subject: string, text: string, why: string}} ClusterEvent
 * @typedef {{name: string, type: string, default: string, help: string, secret: boolean}} KindField
 * @typedef {{name: string, help: string, write_role: string, owner: string, fields: KindField[], count: number}} Kind
 * @typedef {{id: string, body: Values, stamp: Stamp}} StoredRecord
 */

export {};
