// What the desk gains by a script: local times, keys, and pages that renew themselves. Every page is complete without it.
"use strict";

const RENEW_EVERY = 10_000;

// Times come in UTC; the reader sees those of their own clock, and UTC on hover.
function localise(root) {
  for (const time of root.querySelectorAll("time:not([title])")) {
    const at = new Date(time.dateTime);
    time.title = time.textContent;
    const today = at.toDateString() === new Date().toDateString();
    const day = today || time.closest(".axis") ? {} : { day: "numeric", month: "short" };
    // In the life of an order seconds matter.
    const seconds = time.closest(".timeline") ? { second: "2-digit" } : {};
    time.textContent = at.toLocaleString([], { ...day, hour: "2-digit", minute: "2-digit", ...seconds, hour12: false });
  }
}

// Whether somebody is at work in this part of the page: it is then left as it is.
function isInUse(part) {
  const selection = getSelection();
  const edited = (field) => field.value !== field.defaultValue && field.type !== "hidden";
  return part.contains(document.activeElement)
    || (!selection.isCollapsed && selection.containsNode(part, true))
    || part.querySelector("details[open], input:checked") !== null
    || [...part.querySelectorAll("input, textarea")].some(edited);
}

// What a part says, without the keys of its forms, which are new each time.
function essence(part) {
  return part?.innerHTML.replaceAll(/desk-[0-9a-f-]{36}/g, "");
}

let renewedAt = new Date();

// A page that stands still must not say that all is well. It stays, because somebody may be typing.
function sayStale(advice) {
  const since = renewedAt.toLocaleString([], { weekday: "short", hour: "2-digit", minute: "2-digit", hour12: false });
  const [line, words] = [document.getElementById("stale"), `⚠ This page is as of ${since}. ${advice}`];
  // A screen reader reads each change aloud.
  if (line.textContent !== words) line.textContent = words;
}

async function renew() {
  if (document.hidden || !document.querySelector("[data-live]")) return;
  const [address, renewedBefore] = [new URL(location.href), renewedAt];
  address.searchParams.delete("done");
  let fresh;
  try {
    const answer = await fetch(address, { headers: { accept: "text/html" }, signal: AbortSignal.timeout(3 * RENEW_EVERY) });
    if (answer.redirected) return sayStale("You are signed out: load it again, and sign in.");
    fresh = new DOMParser().parseFromString(await answer.text(), "text/html");
    // The page of a proxy may come with 200.
    if (!answer.ok || !fresh.getElementById("stale")) throw new Error("no page of the desk");
  } catch {
    // A later question may have got its answer meanwhile.
    if (renewedAt === renewedBefore) sayStale("The service does not renew it. It is asked again by itself.");
    return;
  }
  renewedAt = new Date();
  document.getElementById("stale").textContent = "";
  localise(fresh);
  for (const part of document.querySelectorAll("[data-live]")) {
    const next = fresh.getElementById(part.id);
    if (!isInUse(part) && essence(next) !== essence(part)) {
      if (next) part.replaceWith(document.adoptNode(next)); else part.remove();
    }
  }
}

// A dialog that was just closed can still have the focus.
function onKey(event) {
  if (event.ctrlKey || event.metaKey || event.altKey || event.target.closest("input, select, textarea, dialog[open]")) return;
  const pages = document.querySelectorAll("header nav a");
  if (event.key === "/") document.querySelector("[role=search] input")?.focus();
  else if (event.key === "?") document.getElementById("keys")?.showModal();
  else if (pages[event.key - 1]) pages[event.key - 1].click();
  else return;
  event.preventDefault();
}

// The days of the filters begin and end by the reader's clock, as the times on the page do: each day is sent with its offset from UTC.
function sendOffsets({ formData }) {
  for (const [name, time] of [["from", "00:00"], ["to", "23:59"]]) {
    const day = formData.get(name);
    if (day) formData.set(name, day + offset(new Date(`${day}T${time}`)));
  }
}

function offset(at) {
  const minutes = Math.abs(at.getTimezoneOffset());
  const digits = [Math.floor(minutes / 60), minutes % 60].map((part) => String(part).padStart(2, "0"));
  return (at.getTimezoneOffset() > 0 ? "-" : "+") + digits.join(":");
}

// The first start of the service shows a link with the key behind a `#`, which no browser sends. The person still signs in.
function takeKey(form) {
  if (location.hash.startsWith("#osk_")) {
    form.elements.key.value = location.hash.slice(1);
    history.replaceState(null, "", location.pathname + location.search);
  }
}

localise(document);
document.addEventListener("keydown", onKey);
document.getElementById("filters")?.addEventListener("formdata", sendOffsets);
const signIn = document.getElementById("sign-in");
if (signIn) takeKey(signIn);
else {
  setInterval(renew, RENEW_EVERY);
  document.addEventListener("visibilitychange", renew);
}
