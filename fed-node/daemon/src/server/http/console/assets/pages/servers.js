// The list of servers.

import { getStatus, listServers } from "../api.js";
import { badge, capitalize, empty, h, heading, link, manualLink } from "../dom.js";
import { listView, pageOf } from "../list.js";
import { poll } from "../poll.js";
import { isDead, nameOf, roleOf, serverLink, stateOf } from "../servers.js";

/** @import {Member, Page, Server, Status} from "../types.js" */

/**
 * @param {Member} member
 * @param {Status} status
 * @param {Server | undefined} server
 */
function rowOf(member, status, server) {
  const [state, tone] = stateOf(member, server);
  return {
    name: nameOf(member),
    state,
    tone,
    role: capitalize(roleOf(member, status)),
    asterisk: member.asterisk_version,
    address: server?.sip_address,
    phones: isDead(member) ? "" : server?.bindings,
  };
}

/** @param {Page} page */
export function serversPage({ root, signal, query }) {
  /** @type {ReturnType<typeof rowOf>[]} */
  let rows = [];
  const list = listView({
    name: "servers",
    columns: [
      { label: "Server", sort: "name", cell: ({ name }) => link(serverLink(name), name) },
      { label: "State", sort: "state", cell: ({ state, tone }) => badge(state, tone) },
      { label: "Role", sort: "role", cell: ({ role }) => role },
      { label: "Phones", sort: "phones", cell: ({ phones }) => phones },
      { label: "Asterisk", cell: ({ asterisk }) => asterisk },
      { label: "SIP address", cell: ({ address }) => address },
    ],
    load: async (request) => pageOf(rows, request),
    ifEmpty: empty("There are no servers."),
    address: query,
  });
  async function load() {
    const [status, servers] = await Promise.all([getStatus(), listServers()]);
    const serverOf = new Map(servers.map((server) => [server.id, server]));
    rows = status.members.map((member) => rowOf(member, status, serverOf.get(member.id)));
    await list.reload();
  }
  root.append(
    heading("Servers", "Each runs one fed-node beside its Asterisk"),
    poll(signal, load),
    list.element,
    h("p", {}, "To add a server, follow ", manualLink("administration/add-a-site.md", "Add a site"), "."),
  );
}
