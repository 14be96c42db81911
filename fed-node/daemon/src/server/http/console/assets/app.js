// The entry point: login, the frame and routing. A page's address is #/PAGE/KIND/ID?QUERY, or a shorter one.

import { getStatus, listKinds, logIn, logOut, search, session } from "./api.js";
import { button, empty, failure, h, manualLink, notice, toast, update } from "./dom.js";
import { markCurrent, navigation } from "./navigation.js";
import { auditPage } from "./pages/audit.js";
import { callPage } from "./pages/call.js";
import { callsPage } from "./pages/calls.js";
import { eventsPage } from "./pages/events.js";
import { filesPage } from "./pages/files.js";
import { flowPage } from "./pages/flow.js";
import { historyPage } from "./pages/history.js";
import { livePage } from "./pages/live.js";
import { loginPage } from "./pages/login.js";
import { overviewPage } from "./pages/overview.js";
import { recordPage } from "./pages/record.js";
import { recordsPage } from "./pages/records.js";
import { routePage } from "./pages/route.js";
import { serverPage } from "./pages/server.js";
import { serversPage } from "./pages/servers.js";
import { settingsPage } from "./pages/settings.js";
import { sqlPage } from "./pages/sql.js";
import { userPage } from "./pages/user.js";
import { poll } from "./poll.js";
import { deadServersBanner } from "./servers.js";

/** @import {Page} from "./types.js" */

/** @type {Record<string, (page: Page, ...path: string[]) => unknown>} */
const PAGES = {
  "": overviewPage,
  audit: auditPage,
  calls: callsPage,
  events: eventsPage,
  files: filesPage,
  flow: flowPage,
  history: (page, id) => (id ? callPage(page, id) : historyPage(page)),
  live: livePage,
  records: (page, kind, id) => (id ? recordPage(page, kind, id) : recordsPage(page, kind)),
  route: routePage,
  servers: (page, name) => (name ? serverPage(page, name) : serversPage(page)),
  settings: settingsPage,
  sql: sqlPage,
  users: (page, id) => (id ? userPage(page, id) : recordsPage(page, "user")),
};

const LOGIN_PREFIX = "#login=";

const [app, nav] = [document.body.appendChild(h("div", { class: "app" })), h("nav", { id: "pages" })];
const content = h("div", { class: "content", tabindex: -1 });
/** At phone width, this shows the navigation. */
const menu = button("Menu", () => (menu.ariaExpanded = String(menu.ariaExpanded !== "true")), {
  class: "menu",
  "aria-controls": nav.id,
});
let [sessionScope, pageScope] = [new AbortController(), new AbortController()];

async function start() {
  let loginError;
  if (location.hash.startsWith(LOGIN_PREFIX)) {
    const code = location.hash.slice(LOGIN_PREFIX.length);
    history.replaceState(null, "", "#/");
    loginError = await logIn(code).then(() => undefined, failure);
  }
  sessionScope.abort();
  pageScope.abort();
  sessionScope = new AbortController();
  if (!session()) {
    app.replaceChildren(loginPage(loginError, start));
    return;
  }
  if (loginError) toast(loginError);
  showFrame(sessionScope.signal);
  showPage();
  // Makes the node build its search index before the user types. A real search reports any error.
  search("user", { limit: 1 }).catch(() => {});
}

/** @param {AbortSignal} signal */
function showFrame(signal) {
  const [identity, warnings] = [h("small"), h("div")];
  nav.replaceChildren();
  const errors = poll(signal, async () => {
    const status = await getStatus();
    const { node_name, quorum, low_space } = status;
    update(identity, `Signed in as ${session()?.role} at ${node_name}`);
    update(
      warnings,
      !quorum && notice(`${node_name} has no quorum. What you see may be out of date, and changes cannot be saved.`),
      deadServersBanner(status),
      low_space && notice(`${node_name} is low on disk space.`),
    );
    if (!nav.children.length) {
      update(nav, ...navigation(await listKinds()));
      showTitle();
    }
  });
  const brand = h("div", { class: "brand" }, h("img", { src: "/console/icon.svg", alt: "" }), "Federated Asterisk");
  app.replaceChildren(
    button("Skip to the content", () => content.focus(), { class: "skip" }),
    h("aside", {}, brand, menu, nav, h("footer", {}, manualLink("", "Manual"), identity, button("Sign out", logOut))),
    h("main", {}, errors, warnings, content),
  );
}

function showTitle() {
  document.title = [markCurrent(nav), "Federated Asterisk"].filter(Boolean).join(" · ");
}

async function showPage() {
  pageScope.abort();
  pageScope = new AbortController();
  const [address, query] = location.hash.split("?");
  const [, name = "", ...path] = address.split("/");
  showTitle();
  menu.ariaExpanded = "false";
  const root = h("div", { class: "page" });
  content.replaceChildren(root);
  // Keyboard and screen reader continue at the new page.
  content.focus({ preventScroll: true });
  try {
    const page = { root, signal: pageScope.signal, query: new URLSearchParams(query) };
    if (Object.hasOwn(PAGES, name)) await PAGES[name](page, ...path.map(decodeURIComponent));
    else root.append(empty("This page does not exist."));
  } catch (error) {
    root.append(failure(error));
  }
}

addEventListener("hashchange", () => (session() && !location.hash.startsWith(LOGIN_PREFIX) ? showPage() : start()));
addEventListener("sessionchange", start);
// Another tab signed in or out.
addEventListener("storage", start);
start();
