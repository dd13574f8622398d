// Draws the view that the address names, marks old or incomplete data, and handles the keys.
//
// A view is a function from a screen to its elements. The screen has the `place`, the `sources`, a `state` that lasts while the path
// stays the same, `redraw()`, and `health` for the bar. The view runs again whenever any of these changes.

import { signOut, signedIn, whoami } from "./api.js";
import { h, patch, span } from "./dom.js";
import { Sources } from "./follow.js";
import { currentPlace, href, hrefWith } from "./place.js";
import { clusterSource, show as cluster } from "./views-cluster.js";
import { show as failing } from "./views-failing.js";
import { show as timeline } from "./views-history.js";
import { nodes, objects, pods, workloads } from "./views-lists.js";
import { show as object } from "./views-object.js";

const VIEWS = [["cluster", "Cluster", cluster], ["failing", "Failing", failing], ["nodes", "Nodes", nodes], ["workloads", "Workloads", workloads], ["pods", "Pods", pods], ["objects", "Objects", objects], ["history", "History", timeline]];
// Answers that arrive within this time are drawn together. A screen that is slow to draw waits longer.
const DRAW_DELAY_MS = 100;
// The screen is drawn this often without any answer, so that a silence shows.
const TICK_MS = 1000;
// A screen that loads within this time needs no mark.
const LOADING_MS = 1000;

const main = document.getElementById("main");
const sources = new Sources(() => { timer ??= setTimeout(draw, DRAW_DELAY_MS + 4 * drawTookMs); });
let timer = null, drawnAt = 0, drawTookMs = 0, settledAt = Date.now();
let shown = { hash: null, path: null, state: {} };
// The menu's links keep the namespace, and `u` returns to the last list.
let namespace = null, listed = "#/";
// The scroll position and the row to return to when the screen has loaded.
let position = null;

// The first screen is the cluster, for those who may see it.
function first(screen) {
  const { isLoaded, error } = clusterSource(screen);
  if (isLoaded || error) location.replace(error?.code === 403 ? "#/failing" : "#/cluster");
  return [];
}

function viewOf({ view, rest }) {
  const unknown = () => [h("div", { class: "note" }, "The page has no such view. Choose one from the menu.")];
  const namesObject = view === "o" || (view === "history" && rest.length === 3);
  if (rest.length && !namesObject) return unknown;
  return view === "" ? first : view === "o" ? object : VIEWS.find(([name]) => name === view)?.[2] ?? unknown;
}

function drawBar({ view, rest }, health) {
  const link = ([name, title]) => h("a", { href: href([name], { namespace }), "aria-current": name === view && "page" }, title);
  const who = sources.follow("user", () => whoami(), { pauseMs: Infinity, isOptional: true }).value;
  patch(document.getElementById("nav"), VIEWS.map(link));
  patch(document.getElementById("health"), health ? [h("span", { class: `dot ${health.tone}` }), new Text(health.text)] : []);
  Object.assign(document.getElementById("who"), { textContent: who?.username ?? "", title: who?.groups?.join(", ") ?? "" });
  document.title = [view === "o" ? rest.at(-1) : VIEWS.find(([name]) => name === view)?.[1], "Trireme"].filter(Boolean).join(" · ");
}

// The mark says why the screen may not be the whole truth.
function drawMark() {
  const { troubled, isSettled } = sources;
  const old = troubled.filter((source) => source.isLoaded);
  const refused = troubled.filter((source) => !source.isLate && source.error.code === 403);
  const reasonOf = ({ isLate, error }) => (isLate ? "The master does not answer." : error.message);
  const reasons = troubled.filter((source) => !refused.includes(source)).map(reasonOf);
  if (refused.length) {
    const more = refused.length > 1 ? ` (and ${refused.length - 1} more)` : "";
    reasons.push(`You may not see this: ${refused[0].error.message}${more}. Try another namespace, or ask an administrator for a role.`);
  }
  if (isSettled) settledAt = Date.now();
  const ageS = (Date.now() - Math.min(...old.map((source) => source.readAt))) / 1000;
  const title = old.length ? `Out of date: read ${span(ageS)} ago.` : troubled.length ? "Incomplete." : "Incomplete: still loading.";

  const mark = document.getElementById("mark");
  mark.hidden = !troubled.length && Date.now() - settledAt < LOADING_MS;
  mark.classList.toggle("soft", !troubled.length);
  main.classList.toggle("stale", old.length > 0);
  patch(mark, mark.hidden ? [] : [h("p", {}, h("b", {}, title)), ...[...new Set(reasons)].map((reason) => h("p", {}, reason))]);
}

function draw() {
  clearTimeout(timer);
  timer = null;
  drawnAt = Date.now();
  const place = currentPlace(), focused = document.activeElement;
  if (place.path !== shown.path) enter(place);
  const screen = { place, sources, state: shown.state, redraw: draw, health: null };
  let content;
  try {
    content = viewOf(place)(screen);
  } catch (error) {
    reportError(error);
    content = h("div", { class: "note" }, `The page cannot show this: ${error.message}`);
  }
  shown.hash = location.hash;
  namespace = currentPlace().params.get("namespace") ?? namespace;
  if (place.view !== "o") listed = location.hash;

  patch(main, [h("div", { "data-key": place.path }, content)]);
  drawBar(place, screen.health);
  sources.stopUnused();
  drawMark();
  // An element loses the focus when it moves or goes.
  if (document.activeElement !== focused) (focused.isConnected ? focused : main).focus({ preventScroll: true });
  for (const log of main.querySelectorAll("[data-read-at]")) {
    if (log.scrolledFor !== log.dataset.readAt) Object.assign(log, { scrolledFor: log.dataset.readAt, scrollTop: log.scrollHeight });
  }
  if (position) restorePosition();
  drawTookMs = Date.now() - drawnAt;
}

function savePosition() {
  const row = document.activeElement.closest("tr[data-href]");
  const saved = { top: scrollY, row: row?.dataset.key, rowTop: row?.getBoundingClientRect().top };
  if (scrollY || row) sessionStorage.setItem(`position ${shown.hash}`, JSON.stringify(saved));
  else sessionStorage.removeItem(`position ${shown.hash}`);
}

function restorePosition() {
  const row = position.row && main.querySelector(`tr[data-key="${CSS.escape(position.row)}"]`);
  if (!row && !sources.isSettled) return;
  row?.focus({ preventScroll: true });
  scrollTo(0, row ? scrollY + row.getBoundingClientRect().top - position.rowTop : position.top);
  position = null;
}

function enter(place) {
  if (shown.path !== null) savePosition();
  shown = { path: place.path, state: {} };
  position = JSON.parse(sessionStorage.getItem(`position ${location.hash}`));
  settledAt = Date.now();
  scrollTo(0, 0);
}

// A control with a name is a parameter of the address. Typing in the filter adds nothing to the browser's history.
function takeControl(control) {
  const value = control.type === "checkbox" ? String(control.checked) : control.name === "filter" ? control.value : control.value.trim();
  // An empty namespace stands for all.
  const next = hrefWith({ [control.name]: value || (control.name === "namespace" ? "" : null) });
  if (next !== location.hash) history[control.name === "filter" ? "replaceState" : "pushState"](null, "", next);
  draw();
}

function theme(next) {
  if (next) localStorage.setItem("theme", next);
  const chosen = localStorage.getItem("theme");
  if (chosen) document.documentElement.dataset.theme = chosen;
}

function flipTheme() {
  const dark = document.documentElement.dataset.theme
    ? document.documentElement.dataset.theme === "dark"
    : matchMedia("(prefers-color-scheme: dark)").matches;
  theme(dark ? "light" : "dark");
}

function walk(step) {
  const rows = [...main.querySelectorAll("tr[data-href]")];
  const at = rows.indexOf(document.activeElement);
  rows[at < 0 ? 0 : Math.min(rows.length - 1, Math.max(0, at + step))]?.focus();
}

function keyInControl(event) {
  const control = event.target;
  if (control.name === "filter" && ["Enter", "ArrowDown"].includes(event.key)) {
    event.preventDefault();
    walk(1);
  }
  if (event.key !== "Escape") return;
  // The browser would empty any search field, and a tenant may not see all namespaces.
  event.preventDefault();
  if (control.type === "search") control.value = control.name === "filter" ? "" : control.defaultValue;
  if (control.name === "filter") takeControl(control);
  main.focus({ preventScroll: true });
}

let going = false;
function key(event) {
  if (event.ctrlKey || event.metaKey || event.altKey || event.target.closest("dialog")) return;
  if (event.target.matches("input[type=search], select")) return keyInControl(event);
  if (going) {
    going = false;
    const view = VIEWS.find(([name]) => name[0] === event.key);
    if (view) location.hash = href([view[0]], { namespace });
    return;
  }
  const act = {
    g: () => { going = true; },
    "/": () => main.querySelector("input[type=search]")?.focus(),
    j: () => walk(1), k: () => walk(-1), ArrowDown: () => walk(1), ArrowUp: () => walk(-1),
    Enter: () => { const { href } = event.target.dataset; if (href) location.hash = href; },
    u: () => { location.hash = listed; },
    t: flipTheme,
    "?": () => document.getElementById("keys").showModal(),
  }[event.key];
  const scrolls = event.key.startsWith("Arrow") && !event.target.dataset.href;
  if (!act || scrolls || (event.key === "Enter" && !event.target.dataset.href)) return;
  event.preventDefault();
  act();
}

theme();
const leave = document.getElementById("leave");
leave.hidden = !signedIn();
leave.addEventListener("click", () => signOut(""));
document.getElementById("skip").addEventListener("click", (event) => {
  // The address is the place, so it cannot name an element.
  event.preventDefault();
  main.focus();
});
document.getElementById("theme").addEventListener("click", flipTheme);
document.getElementById("help").addEventListener("click", () => document.getElementById("keys").showModal());
document.addEventListener("keydown", key);
main.addEventListener("click", (event) => {
  const row = event.target.closest("tr[data-href]");
  if (row && !event.target.closest("a") && !getSelection().toString()) location.hash = row.dataset.href;
});
main.addEventListener("input", ({ target }) => { if (target.name === "filter") takeControl(target); });
main.addEventListener("change", ({ target }) => { if (target.name && target.name !== "filter") takeControl(target); });
// A user who has moved on is not taken back.
for (const type of ["wheel", "touchmove", "keydown"]) addEventListener(type, () => { position = null; }, { capture: true, passive: true });
addEventListener("hashchange", draw);
addEventListener("pagehide", savePosition);
history.scrollRestoration = "manual";
setInterval(() => { if (Date.now() - drawnAt >= TICK_MS / 2) draw(); }, TICK_MS);
draw();
