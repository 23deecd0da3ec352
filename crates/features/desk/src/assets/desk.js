// Progressive enhancement: local times, keyboard shortcuts, "select all", drafts and auto-refresh. Every page works without it.
"use strict";

const REFRESH_INTERVAL = 10_000;

// Converts UTC times to local time, and shows UTC on hover.
function localise(root) {
  for (const time of root.querySelectorAll("time:not([title])")) {
    const at = new Date(time.dateTime);
    time.title = time.textContent;
    const today = at.toDateString() === new Date().toDateString();
    const day = today || time.closest(".axis") ? {} : { day: "numeric", month: "short", year: "numeric" };
    // Seconds matter in an order's history.
    const seconds = time.closest(".timeline, .attempts") ? { second: "2-digit" } : {};
    time.textContent = at.toLocaleString([], { ...day, hour: "2-digit", minute: "2-digit", ...seconds, hour12: false });
  }
}

// Whether the user is interacting with this part of the page, which is then not refreshed.
function isInUse(part) {
  const selection = getSelection();
  const untouched = (field) => (field.form?.querySelector("[data-returned]") ? "" : field.defaultValue);
  const edited = (field) => field.value !== untouched(field) && !["hidden", "checkbox"].includes(field.type);
  return (part.contains(document.activeElement) && document.activeElement.matches("select, textarea, input:not([type=checkbox])"))
    || (!selection.isCollapsed && selection.containsNode(part, true))
    || part.querySelector("details[open], input:checked") !== null
    || [...part.querySelectorAll("input, textarea")].some(edited);
}

// A part's HTML without its forms' input, idempotency keys and return addresses, which differ between loads.
function comparableHtml(part) {
  const copy = part?.cloneNode(true);
  for (const name of ["open", "selected", "checked", "data-returned"]) {
    copy?.querySelectorAll(`[${name}]`).forEach((element) => element.removeAttribute(name));
  }
  copy?.querySelectorAll("input:not([type]), [type=date], [data-draft], [name=key], [name=back]").forEach((field) => field.removeAttribute("value"));
  return copy?.innerHTML;
}

let refreshedAt = new Date();

// The comparable HTML of each live part as it was served, by its ID.
const served = new Map();

// Replaces a part, and keeps the focus on the control with the same text.
function replace(part, next) {
  const focused = part.contains(document.activeElement) ? document.activeElement : null;
  if (!next) return part.remove();
  part.replaceWith(document.adoptNode(next));
  const nameOf = (control) => `${control.textContent} ${control.getAttribute("href")} ${control.value} ${control.form?.getAttribute("action")}`;
  if (focused) [...next.querySelectorAll(focused.localName)].find((control) => nameOf(control) === nameOf(focused))?.focus({ preventScroll: true });
}

// Warns that the page is stale. Its content stays, because the user may be typing.
function showStaleWarning(advice) {
  const since = refreshedAt.toLocaleString([], { weekday: "short", hour: "2-digit", minute: "2-digit", hour12: false });
  const [line, text] = [document.getElementById("stale"), `⚠ This page is as of ${since}. ${advice}`];
  // A screen reader reads each change aloud.
  if (line.textContent !== text) line.textContent = text;
}

async function refresh() {
  if (document.hidden || !document.querySelector("[data-live]")) return;
  const [address, refreshedBefore] = [new URL(location.href), refreshedAt];
  address.searchParams.set("tenant", document.body.dataset.tenant);
  let fresh;
  try {
    const response = await fetch(address, { headers: { accept: "text/html" }, signal: AbortSignal.timeout(3 * REFRESH_INTERVAL) });
    // A search that had no match now has one, and leads to it.
    if (response.redirected && response.url.includes("/desk/orders/")) return location.replace(response.url);
    if (response.redirected) return showStaleWarning("Your session has expired. Reload the page to sign in again.");
    if (response.status === 412) return showStaleWarning("This browser has since signed in to another tenant, so this page's buttons won't work.");
    fresh = new DOMParser().parseFromString(await response.text(), "text/html");
    // A proxy's error page may have status 200.
    if (!response.ok || !fresh.getElementById("stale")) throw new Error("not a desk page");
  } catch {
    // A later request may have succeeded meanwhile.
    if (refreshedAt === refreshedBefore) showStaleWarning("It couldn't be refreshed. Retrying automatically.");
    return;
  }
  localise(fresh);
  let isHeldBack = false;
  for (const part of document.querySelectorAll("[data-live]")) {
    const next = fresh.getElementById(part.id);
    if (comparableHtml(next) === served.get(part.id)) continue;
    // What the last action has reported may no longer be true.
    document.getElementById("done")?.remove();
    if (isInUse(part)) {
      isHeldBack = true;
    } else {
      served.set(part.id, comparableHtml(next));
      replace(part, next);
    }
  }
  if (isHeldBack) return showStaleWarning("The part that you're using has changed, and will update when you've finished.");
  refreshedAt = new Date();
  document.getElementById("stale").textContent = "";
}

// Makes Reload and Back show the page itself, without its notice and without sending a form again.
function cleanAddress() {
  const canonical = document.querySelector("link[rel=canonical]");
  const address = new URL(canonical?.href ?? location.href);
  address.searchParams.delete("done");
  if (canonical || address.href !== location.href) history.replaceState(null, "", address);
}

// A form's input is kept in this tab until an action succeeds, because Back and Reload fetch the page anew.
function draftKey(form) {
  return `${document.body.dataset.tenant} ${location.pathname} ${form.elements.formId.value}`;
}

// A confirmation is left out, because it has to be given for the page as it is now.
function draftFields(form) {
  return [...form.elements].filter((field) => field.matches("[data-draft], select, textarea, input:not([type=hidden], [type=checkbox][required])"));
}

const isTickable = (field) => ["checkbox", "radio"].includes(field.type);

// A review has the same key as the form that it confirms, and adds its own fields to that draft.
function saveDraft({ target }) {
  const form = target.closest("form") ?? target.form;
  if (form?.getAttribute("action")?.endsWith("/sign-out")) return sessionStorage.clear();
  if (!form?.elements.formId) return;
  const draft = JSON.parse(sessionStorage.getItem(draftKey(form))) ?? {};
  const fields = draftFields(form);
  for (const { name } of fields) draft[name] = [];
  for (const field of fields) if (!isTickable(field) || field.checked) draft[field.name].push(field.value);
  sessionStorage.setItem(draftKey(form), JSON.stringify(draft));
}

function restoreDrafts() {
  for (const { form } of document.querySelectorAll("[name=formId]")) {
    const draft = JSON.parse(sessionStorage.getItem(draftKey(form)));
    if (!draft) continue;
    for (const field of draftFields(form).filter(({ name }) => name in draft)) {
      if (isTickable(field)) field.checked = draft[field.name].includes(field.value);
      else [field.value] = draft[field.name];
    }
    form.closest("details")?.setAttribute("open", "");
  }
}

// Otherwise the focus stays on the button that opened the form, where a digit is a shortcut.
function focusForm(fold) {
  const field = fold.querySelector("input:not([type=hidden]), select, textarea");
  field?.focus();
  field?.select?.();
}

function onSummaryClick(event) {
  const fold = event.target.closest("summary")?.parentElement;
  if (!fold?.querySelector("[name=formId]") || fold.open || fold.matches(".more")) return;
  event.preventDefault();
  fold.open = true;
  focusForm(fold);
}

// A dialog that was just closed can still have the focus.
function onKey(event) {
  if (event.ctrlKey || event.metaKey || event.altKey || event.target.closest("input, select, textarea, dialog[open], details[open]:has([name=formId])")) return;
  const pages = document.querySelectorAll("header nav a");
  if (event.key === "/") document.querySelector("input[type=search]")?.focus();
  else if (event.key === "?") document.getElementById("keys")?.showModal();
  else if (pages[event.key - 1]) pages[event.key - 1].click();
  else return;
  event.preventDefault();
}

// The checkbox in a group's header selects all of its issues, including the collapsed ones.
function onSelect({ target }) {
  const group = target.closest(".group");
  if (!group || !target.matches(".all, [name=issue]")) return;
  if (target.matches(".all")) group.querySelectorAll("[name=issue]").forEach((issue) => (issue.checked = target.checked));
  showSelection();
}

function showSelection() {
  for (const all of document.querySelectorAll(".group .all")) {
    const issues = [...all.closest(".group").querySelectorAll("[name=issue]")];
    all.checked = issues.every((issue) => issue.checked);
    all.indeterminate = !all.checked && issues.some((issue) => issue.checked);
  }
  const count = document.querySelectorAll("[name=issue]:checked").length;
  document.getElementById("selected")?.replaceChildren(count ? `${count} selected` : "");
}

// The demo prints a link with the API key in the fragment, which browsers do not send. This only fills in the form.
function prefillKey(form) {
  if (location.hash.startsWith("#osk_")) {
    form.elements.key.value = location.hash.slice(1);
    history.replaceState(null, "", location.pathname + location.search);
  }
}

// The button of an issue links to a form on the order's page, which may be collapsed.
function openLinkedForm() {
  const form = document.getElementById(location.hash.slice(1))?.querySelector("form");
  const fold = form?.closest("details");
  if (!fold) return;
  fold.open = true;
  fold.scrollIntoView();
  // The browser moves the focus to the fragment, as late as the next frame.
  requestAnimationFrame(() => setTimeout(focusForm, 0, fold));
}

// Reads the address before `cleanAddress` changes it.
const hasSignedInAgain = new URLSearchParams(location.search).get("done") === "expired";

function onPageShow({ persisted }) {
  // The browser has kept the response to a form, such as a review that may have been confirmed since.
  if (persisted && document.querySelector("link[rel=canonical]")) return location.reload();
  const isRevisit = persisted || performance.getEntriesByType("navigation")[0]?.type !== "navigate";
  if (isRevisit || hasSignedInAgain) restoreDrafts();
  showSelection();
  // A refusal is at the top of the page, and has to be read first.
  if (!document.getElementById("refusal")) document.querySelector("details[open]:has([data-returned])")?.scrollIntoView();
}

localise(document);
// On a phone, the filters would fill the first screen.
if (matchMedia("(max-width: 52rem)").matches) document.getElementById("filter-fold")?.removeAttribute("open");
window.addEventListener("load", openLinkedForm);
// Unlike `hashchange`, this event also fires when the same link is followed again.
window.addEventListener("popstate", openLinkedForm);
document.addEventListener("keydown", onKey);
document.addEventListener("change", onSelect);
const signIn = document.getElementById("sign-in");
if (signIn) prefillKey(signIn);
else {
  cleanAddress();
  if (document.getElementById("done")) sessionStorage.clear();
  window.addEventListener("pageshow", onPageShow);
  document.addEventListener("input", saveDraft);
  document.addEventListener("submit", saveDraft);
  document.addEventListener("click", onSummaryClick);
  for (const part of document.querySelectorAll("[data-live]")) served.set(part.id, comparableHtml(part));
  setInterval(refresh, REFRESH_INTERVAL);
  document.addEventListener("visibilitychange", refresh);
}
