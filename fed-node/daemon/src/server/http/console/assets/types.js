// The parts of the JSON API that the console uses; the .proto files describe them. Only the type checker reads this.

/**
 * @typedef {object} Page What the router passes to a page.
 * @property {HTMLElement} root
 * @property {AbortSignal} signal Aborted when the page is left.
 * @property {URLSearchParams} query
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
 * @property {boolean} heard
 * @property {{ago_ms: number, at_least: boolean}} [since]
 * @property {string} asterisk_version
 * @property {{trouble: string}} [asterisk]
 */

/**
 * @typedef {object} Server A server's record in the map.
 * @property {number} id
 * @property {string} name
 * @property {string} state
 * @property {string} sip_address
 * @property {string} peer_address
 * @property {string} client_address
 * @property {string} zone
 * @property {number} bindings
 */

/**
 * @typedef {object} SqlResult
 * @property {string[]} columns
 * @property {(string | number | null)[][]} rows
 * @property {boolean} truncated
 * @property {{node: string, reason: string}[]} missing
 */

/**
 * @typedef {object} Field What a form asks for. The node describes the fields of every kind like this.
 * @property {string} name
 * @property {string} [label]
 * @property {string} [type] text (the default), integer, boolean, switch, list, map, secret or password.
 * @property {string} [help]
 * @property {unknown} [default]
 * @property {{name: string, of?: string[]}} [input] What a text stands for, such as a choice or a reference.
 * @property {string} [need] required, optional (the default) or advanced.
 */

/**
 * @typedef {object} Kind
 * @property {string} name
 * @property {string} help
 * @property {string} write_role
 * @property {string | null} owner The kind whose ids its records have.
 * @property {boolean} takes_calls
 * @property {number} count
 * @property {Field[]} fields
 */

/**
 * @typedef {object} Flow A place that a call reaches, and where it can go from there.
 * @property {string} via
 * @property {string} kind
 * @property {string} id
 * @property {string} title
 * @property {string[]} numbers
 * @property {string[]} dead_ends
 * @property {string | null} warning
 * @property {boolean | null} is_open
 * @property {boolean} is_cut
 * @property {Flow[]} next
 */

/**
 * @template Row
 * @typedef {{rows: Row[], total?: number, hasMore?: boolean}} Listing By default, more may follow a full page.
 */

/**
 * @typedef {Record<string, unknown>} Values
 * @typedef {{modified: number}} Stamp
 * @typedef {{query: string, sort: string, descending: boolean, offset: number, limit: number}} ListQuery
 * @typedef {{id: string, user: string, technology: string}} Device
 * @typedef {{contact: string, node_name: string, live: boolean, user_agent: string}} Binding
 * @typedef {{device: Device, stamp: Stamp, bindings: Binding[]}} DeviceRecord
 * @typedef {{ago_ms: number, kind: string, subject: string, text: string, why: string}} ClusterEvent
 * @typedef {{id: string, body: Values, stamp: Stamp, online_at?: string[], has_mailbox?: boolean}} StoredRecord
 * @typedef {{field: string, why: string}} Problem
 * @typedef {{element: HTMLElement, read: () => unknown}} Control An empty input reads as undefined.
 */

/**
 * @typedef {object} ImportReport
 * @property {boolean} dry_run
 * @property {boolean} accepted
 * @property {number} added
 * @property {number} changed
 * @property {number} deleted
 * @property {number} unchanged
 * @property {{object: string, kind: string, fields: {field: string, before: string, after: string}[]}[]} changes
 * @property {{line: number, why: string}[]} problems
 * @property {number} problem_count
 * @property {string[]} notes
 * @property {string} plan
 * @property {{file: string, line: number, section: string, type: string}[]} disable
 */

/**
 * @typedef {object} CallCheck
 * @property {string} unix_ms
 * @property {({from: string, to: string, delay_ms?: number} & Partial<Record<CallPart, boolean>>)[]} calls
 * @property {{name: string, bridge?: boolean, sound?: boolean, queue?: boolean, mailbox?: boolean}[]} servers
 * @property {{is_failure: boolean, cause: string, remedy: string}[]} problems
 */

/** @typedef {{findings: Record<"node" | "check" | "subject" | "grade" | "seen" | "remedy", string>[]}} Findings */

/** @typedef {"signalling" | "audio_out" | "audio_back" | "keys"} CallPart */

/** @typedef {{checks: {check: string, grade: string, seen: string, mend: string}[]}} DoctorReport */

export {};
