// Actions, dialogs, notifications, keyboard shortcuts and the theme.
"use strict";

(() => {
  const TOAST_MS = 6_000;
  const byId = (id) => document.getElementById(id);

  // Browsers that block storage throw on every access.
  function stored(use) {
    try {
      return use();
    } catch {
      return null;
    }
  }

  function element(name, className, text) {
    return Object.assign(document.createElement(name), { className, textContent: text });
  }

  function toast(message, tone, ...remedy) {
    const note = element("p", `toast ${tone}`, message);
    note.append(...remedy);
    note.addEventListener("click", () => note.remove());
    byId("toasts").append(note);
    setTimeout(() => note.remove(), tone === "bad" ? 3 * TOAST_MS : TOAST_MS);
  }

  // ---- the login, which may expire or be replaced in another tab while this page is open

  class LoggedOut extends Error {}

  async function currentLogin() {
    try {
      const response = await fetch(`${document.body.dataset.login}/session`);
      return response.ok ? await response.json() : null;
    } catch {
      return null;
    }
  }

  // A new tab leaves this one's form as it is.
  function loginLink() {
    const root = document.body.dataset.login.replace(/login$/, "");
    const next = location.pathname.slice(root.length) + location.search;
    const href = `${document.body.dataset.login}?${new URLSearchParams({ next })}`;
    return Object.assign(element("a", "", "Log in in a new tab"), { href, target: "_blank" });
  }

  document.addEventListener("submit", async (event) => {
    const form = event.target;
    if (!form.matches(".account")) return;
    event.preventDefault();
    form.elements.csrf.value = (await currentLogin())?.csrf ?? form.elements.csrf.value;
    form.submit();
  });

  // ---- actions

  class Conflict extends Error {}

  async function send(url, body) {
    try {
      const response = await fetch(url, { method: "POST", body, headers: { Accept: "application/json" } });
      return { status: response.status, outcome: await response.json() };
    } catch {
      throw new Error("The server did not respond. The action may have taken effect, so check before you repeat it.");
    }
  }

  async function post(url, body) {
    let { status, outcome } = await send(url, body);
    // Each login has its own CSRF token. A request with an older one is refused before it does anything.
    const now = status === 403 && (await currentLogin());
    if (now && now.csrf !== body.get("csrf")) {
      if (now.user === null) throw new LoggedOut("You are logged out.");
      if (now.user !== (document.querySelector(".account strong")?.textContent ?? "")) {
        throw new Error(`You are now logged in as ${now.user}. Reload the page to continue as that user.`);
      }
      body.set("csrf", now.csrf);
      ({ status, outcome } = await send(url, body));
    }
    if (status === 401) throw new LoggedOut(outcome.message);
    if (status === 409) throw new Conflict(outcome.message);
    if (status !== 200) throw new Error(outcome.message ?? `The request failed with status ${status}.`);
    return outcome;
  }

  function showProgress(form, { message, progress: [value, max] }) {
    form.querySelector(".progress")?.remove();
    const label = element("label", "progress field", message);
    label.append(Object.assign(document.createElement("progress"), { max, value }));
    form.append(label);
  }

  function showError(form, error) {
    const remedy = error instanceof LoggedOut ? [" ", loginLink(), ", then repeat the action here."] : [];
    if (error instanceof Conflict && form.hasAttribute("data-edited")) {
      const link = Object.assign(element("a", "", "Review it in a new tab"), { href: location.href, target: "_blank" });
      remedy.push(" ", link, " to keep what you have typed here.");
    }
    if (form.matches(".inline") || !form.isConnected) return toast(error.message, "bad", ...remedy);
    const note = element("p", "form-error", error.message);
    note.append(...remedy);
    note.setAttribute("role", "alert");
    form.setAttribute("data-edited", ""); // a refresh would remove the message
    return form.append(note);
  }

  // A form keeps its token until it is reset, so the cluster recognizes a repeat after a lost
  // response, or while the next page loads.
  const tokens = new WeakMap();

  async function run(form, submitter) {
    if (form.hasAttribute("aria-busy")) return;
    const body = new URLSearchParams(new FormData(form, submitter));
    if (!tokens.has(form)) tokens.set(form, crypto.getRandomValues(new Uint32Array(4)).join("-"));
    body.set("once", tokens.get(form));
    form.setAttribute("aria-busy", "true");
    form.querySelector(".form-error")?.remove();
    try {
      let outcome = await post(form.getAttribute("action"), body);
      while (outcome.again) {
        showProgress(form, outcome);
        form.setAttribute("action", outcome.again); // after an error, the button continues here
        outcome = await post(outcome.again, body);
      }
      if (outcome.goto) {
        stored(() => sessionStorage.setItem("toast", outcome.message));
        location.assign(outcome.goto);
        return;
      }
      if (byId("dialog").contains(form)) byId("dialog").close();
      HTMLFormElement.prototype.reset.call(form); // a field may be named "reset"
      tokens.delete(form);
      toast(outcome.message, "ok");
      live.refresh();
    } catch (error) {
      showError(form, error);
    } finally {
      form.removeAttribute("aria-busy");
    }
  }

  document.addEventListener("submit", (event) => {
    if (!event.target.hasAttribute("data-action")) return;
    event.preventDefault();
    run(event.target, event.submitter);
  });
  // The second click of a double click would hit what the first one put there, such as "Resume".
  document.addEventListener("click", (event) => {
    if (event.detail > 1 && event.target.closest("form[data-action] button")) event.preventDefault();
  });
  function isChanged(control) {
    if (control.matches("select")) {
      const initial = [...control.options].findIndex((option) => option.defaultSelected);
      return control.selectedIndex !== Math.max(0, initial);
    }
    if (control.matches("[type=checkbox], [type=radio]")) return control.checked !== control.defaultChecked;
    return control.value !== control.defaultValue || control.validity.badInput;
  }

  // Live updates wait while a form differs from what the server sent, or shows an error.
  document.addEventListener("input", ({ target: { form } }) => {
    if (!form) return;
    const isEdited = [...form.querySelectorAll("input, textarea, select")].some(isChanged);
    form.toggleAttribute("data-edited", isEdited || form.querySelector(".form-error") !== null);
  });
  document.addEventListener("reset", ({ target }) => target.removeAttribute("data-edited"));
  document.addEventListener("formdata", ({ target, formData }) => {
    if (!target.matches(".filters")) return;
    for (const name of new Set(formData.keys())) {
      if (formData.getAll(name).every((value) => value === "")) formData.delete(name); // short URLs
    }
  });

  // The dialog shows a copy of its form outside <main>, where no refresh reaches it.
  document.addEventListener("click", ({ target }) => {
    const opener = target.closest("[data-dialog]");
    if (opener) {
      byId("dialog").replaceChildren(opener.nextElementSibling.content.cloneNode(true));
      byId("dialog").showModal();
    }
    if (target.closest("[data-close]")) byId("dialog").close();
    if (target.closest("#theme")) switchTheme();
  });

  // Selecting a node, step or tab patches the page, which keeps the scroll position and the focus.
  document.addEventListener("click", (event) => {
    const link = event.target.closest("a[data-select]");
    if (!link || event.ctrlKey || event.metaKey || event.shiftKey) return;
    event.preventDefault();
    history.replaceState(null, "", link.getAttribute("href"));
    live.refresh().then(() => byId(location.hash.slice(1))?.scrollIntoView({ block: "nearest" }));
  });

  // ---- the keyboard

  function moveInRows(step) {
    const links = [...document.querySelectorAll("main tbody tr")]
      .map((row) => row.querySelector("a"))
      .filter(Boolean);
    const row = document.activeElement.closest("tr");
    const at = links.findIndex((link) => link.closest("tr") === row);
    links[Math.max(0, Math.min(at + step, links.length - 1))]?.focus();
  }

  let previousKey = "";
  document.addEventListener("keydown", (event) => {
    const { key, target } = event;
    if (event.ctrlKey || event.metaKey || event.altKey || !byId("main")) return;
    if (target.closest("input, textarea, select, dialog")) return;
    const afterG = previousKey === "g";
    previousKey = key;
    if (afterG) document.querySelector(`[data-shortcut="${CSS.escape(key)}"]`)?.click();
    else if (key === "/") byId("find").focus();
    else if (key === "?") byId("help").click();
    else if (key === "j" || key === "k") moveInRows(key === "j" ? 1 : -1);
    else return;
    event.preventDefault();
  });

  // ---- the theme follows the system until the user switches it

  const root = document.documentElement;
  root.dataset.theme = stored(() => localStorage.getItem("theme")) ?? "";

  function switchTheme() {
    const system = matchMedia("(prefers-color-scheme: dark)").matches ? "dark" : "light";
    const wanted = (root.dataset.theme || system) === "dark" ? "light" : "dark";
    root.dataset.theme = wanted === system ? "" : wanted;
    stored(() => localStorage.setItem("theme", root.dataset.theme));
  }

  document.addEventListener("DOMContentLoaded", () => {
    const message = stored(() => sessionStorage.getItem("toast"));
    stored(() => sessionStorage.removeItem("toast"));
    if (message && byId("toasts")) toast(message, "ok");
    const current = document.querySelector(".sidebar [aria-current]");
    if (current) current.parentNode.scrollLeft = current.offsetLeft - innerWidth / 3; // on a phone
    const node = document.querySelector(".node.selected") ?? document.querySelector(".node:is(.bad, .wait, .run)");
    if (node) {
      const canvas = node.closest(".canvas");
      const [box, view] = [node.getBoundingClientRect(), canvas.getBoundingClientRect()];
      canvas.scrollBy(box.x - view.x - (view.width - box.width) / 2, box.y - view.y - (view.height - box.height) / 2);
    }
  });
})();
