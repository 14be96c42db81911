// Shown without a session.

import { logInWithToken } from "../api.js";
import { collapsed, h, manualLink } from "../dom.js";
import { fieldset, form } from "../form.js";

/**
 * @param {HTMLElement | undefined} error Why the login link failed.
 * @param {() => Promise<void>} onLogin
 */
export function loginPage(error, onLogin) {
  const fields = fieldset([
    { name: "token", type: "secret", need: "required", help: "From fed-node token create --without-certificate" },
  ]);
  const submit = async () => logInWithToken(String(fields.read().token).trim()).then(onLogin);
  return h(
    "main",
    { class: "login card" },
    h("img", { src: "/console/icon.svg", alt: "" }),
    h("h1", {}, "Sign in to Federated Asterisk"),
    error,
    h("p", {}, "Run ", h("code", {}, "fed-node web"), " on the server, and open the link that it prints."),
    collapsed("Use a token instead", form([fields.element], "Sign in", submit)),
    h("p", {}, manualLink("getting-started/console.md", "Help")),
  );
}
