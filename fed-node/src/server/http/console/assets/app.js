// The entry point: login, navigation and routing. A page's address is #/PAGE/ID?QUERY.

import { getStatus, holds, logIn, logOut, searchUsers, session } from "./api.js";
import { button, empty, failure, h, notice, svg, toast, update } from "./dom.js";
import { auditPage } from "./pages/audit.js";
import { callsPage } from "./pages/calls.js";
import { eventsPage } from "./pages/events.js";
import { kindsPage } from "./pages/kinds.js";
import { loginPage } from "./pages/login.js";
import { overviewPage } from "./pages/overview.js";
import { recordsPage } from "./pages/records.js";
import { routePage } from "./pages/route.js";
import { sqlPage } from "./pages/sql.js";
import { userPage } from "./pages/user.js";
import { usersPage } from "./pages/users.js";
import { poll } from "./poll.js";

/** @import {Page} from "./types.js" */

/**
 * @typedef {object} Section
 * @property {string} path
 * @property {string} title
 * @property {string} icon An SVG path on a 20 by 20 grid.
 * @property {(page: Page) => unknown} page
 * @property {(page: Page) => unknown} [detail] The page for an address with an id.
 * @property {string} [role]
 */

/** @type {Section[]} */
const SECTIONS = [
  { path: "", title: "Overview", page: overviewPage, icon: "M3 3h14v6H3zM3 11h14v6H3zM6 6h1M6 14h1" },
  {
    path: "users",
    title: "Users",
    page: usersPage,
    detail: userPage,
    icon: "M7 6a3 3 0 106 0 3 3 0 10-6 0M4 17c0-7 12-7 12 0z",
  },
  { path: "calls", title: "Live calls", page: callsPage, icon: "M3 3h4l1 4-2 2q2 3 5 5l2-2 4 1v4C9 17 3 11 3 3z" },
  {
    path: "records",
    title: "Configuration",
    page: kindsPage,
    detail: recordsPage,
    icon: "M3 6h14M3 14h14M7 3v6M13 11v6",
  },
  { path: "route", title: "Route explainer", page: routePage, icon: "M3 16h5V7h9M14 4l3 3-3 3" },
  { path: "sql", title: "SQL", page: sqlPage, icon: "M3 4h14v12H3zM3 8h14M8 8v8" },
  { path: "events", title: "Events", page: eventsPage, icon: "M2 10h4l2-6 4 12 2-6h4" },
  { path: "audit", title: "Audit log", page: auditPage, role: "operator", icon: "M4 3h12v14H4zM7 7h6M7 11h4" },
];

const LOGIN_PREFIX = "#login=";

const [app, nav, content] = [document.body.appendChild(h("div", { class: "app" })), h("nav"), h("div")];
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
  searchUsers("").catch(() => {});
}

/** @param {AbortSignal} signal */
function showFrame(signal) {
  const [identity, warnings] = [h("small"), h("div")];
  const errors = poll(signal, async () => {
    const { node_name, quorum, low_space } = await getStatus();
    update(identity, `Signed in as ${session()?.role} at ${node_name}`);
    update(
      warnings,
      !quorum && notice(`${node_name} has no quorum. What you see may be out of date, and changes cannot be saved.`),
      low_space && notice(`${node_name} is low on disk space.`),
    );
  });
  const brand = h("div", { class: "brand" }, h("img", { src: "/console/icon.svg", alt: "" }), "Federated Asterisk");
  app.replaceChildren(
    h("aside", {}, brand, nav, h("footer", {}, identity, button("Sign out", logOut))),
    h("main", {}, errors, warnings, content),
  );
}

/** @type {(section: Section, current: boolean) => HTMLElement} */
const navLink = ({ path, title, icon }, current) =>
  h(
    "a",
    { href: `#/${path}`, "aria-current": current && "page" },
    svg("svg", { viewBox: "0 0 20 20" }, svg("path", { d: icon })),
    title,
  );

async function showPage() {
  pageScope.abort();
  pageScope = new AbortController();
  const [address, query] = location.hash.split("?");
  const [, path = "", id = ""] = address.split("/");
  const section = SECTIONS.find((section) => section.path === path);
  const allowed = SECTIONS.filter(({ role }) => holds(role ?? "reader"));
  update(nav, ...allowed.map((entry) => navLink(entry, entry === section)));
  document.title = `${section?.title ?? "Not found"} · Federated Asterisk`;
  const root = h("div", { class: "page" });
  content.replaceChildren(root);
  const page = id ? section?.detail : section?.page;
  try {
    if (page)
      await page({ root, signal: pageScope.signal, id: decodeURIComponent(id), query: new URLSearchParams(query) });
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
