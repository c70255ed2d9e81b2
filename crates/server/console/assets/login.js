// Finds out who the user is: from this tab's login, from a role that needs no password, or from the form.

/** @import { User } from "./api.js" */

import { ApiError, call, forgetLogin, hasLogin, logIn } from "./api.js";
import { h, update } from "./dom.js";
import { sentence } from "./format.js";

/** After a logout the form appears even if a role needs no password. */
const LOGGED_OUT = "cairn.logged-out";

/**
 * Null if the node knows no roles yet, but shows the state of the cluster without one.
 * @returns {Promise<User | null>}
 */
export async function identify() {
  const known = hasLogin() && (await call("user").catch(unlessUnreachable));
  if (known) return known;
  forgetLogin();
  const { user, is_open } = await call("hello");
  if (!sessionStorage.getItem(LOGGED_OUT)) {
    try {
      if (user !== null) await logIn(user, null);
      return await call("user");
    } catch (error) {
      unlessUnreachable(error);
      if (is_open && error instanceof ApiError && error.status === 503) return null;
    }
  }
  await showForm();
  sessionStorage.removeItem(LOGGED_OUT);
  return call("user");
}

export async function logOut() {
  await call("logout").catch(() => null);
  forgetLogin();
  sessionStorage.setItem(LOGGED_OUT, "true");
  location.reload();
}

/** @param {unknown} error */
function unlessUnreachable(error) {
  if (error instanceof ApiError && error.status !== 0) return null;
  throw error;
}

/** Completes when the user has logged in. @returns {Promise<void>} */
function showForm() {
  return new Promise((resolve) => {
    const problem = h("p.problem", { role: "alert" });
    const onsubmit = (/** @type {SubmitEvent} */ event) => {
      event.preventDefault();
      problem.textContent = "";
      const fields = new FormData(/** @type {HTMLFormElement} */ (event.currentTarget));
      logIn(String(fields.get("user")), String(fields.get("password")) || null).then(resolve, (error) => {
        problem.textContent = sentence(error.message);
      });
    };
    const user = h("input", { name: "user", autocomplete: "username", autocapitalize: "none", required: true });
    const form = h(
      "form.card.login",
      { onsubmit },
      h("img", { src: "assets/icon.svg", alt: "" }),
      h("h1", {}, "Log in to Cairn"),
      h("p.muted", {}, "Use the name of a SQL role, and its password or a token from your identity provider."),
      h("label", {}, "Role", user),
      h("label", {}, "Password", h("input", { name: "password", type: "password", autocomplete: "current-password" })),
      problem,
      h("button.primary", {}, "Log in"),
    );
    update(document.body, form);
    user.focus();
  });
}
