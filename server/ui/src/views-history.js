// The timeline of a namespace or an object: who changed what and when, with diffs, and Events in between. The latest comes first.

import { get } from "./api.js";
import { badge, clock, h } from "./dom.js";
import { toText } from "./yaml.js";

const SPANS = [["Last hour", 1], ["Last day", 24], ["Last week", 168]];
// The page holds no more entries than this.
const MOST = 500;
// Between two requests for new changes.
const PAUSE_MS = 2000;
// Versions whose differing parts have more lines are shown as replaced: comparing costs the square.
const MOST_LINES = 1000;
const TONES = { created: "good", changed: "accent", deleted: "bad", removed: "" };

export const historyOf = ({ group, resource, namespace, name }) =>
  `#/history/${[namespace || "-", group || "core", resource, name].map(encodeURIComponent).join("/")}`;

// The lines of a version, without what the server keeps for itself, and without the values of a Secret.
function linesOf(item, object, withStatus) {
  const { managedFields, resourceVersion, generation, ...metadata } = object.metadata;
  const { "kubectl.kubernetes.io/last-applied-configuration": applied, ...annotations } = metadata.annotations || {};
  const shown = { ...object, metadata: { ...metadata, annotations } };
  if (!Object.keys(annotations).length) delete shown.metadata.annotations;
  if (!withStatus) delete shown.status;
  if (item.resource === "secrets" && !item.group && object.data) {
    const mask = ([key, value]) => [key, object === item.object && value !== (item.previous.data?.[key] ?? value) ? "hidden and changed" : "hidden"];
    shown.data = Object.fromEntries(Object.entries(object.data).map(mask));
  }
  return toText(shown).split("\n");
}

// All lines of two texts as [sign, line], by their longest common subsequence.
function compare(old, next) {
  let head = 0, tail = 0;
  const shorter = Math.min(old.length, next.length);
  while (head < shorter && old[head] === next[head]) head++;
  while (head + tail < shorter && old.at(-1 - tail) === next.at(-1 - tail)) tail++;
  const a = old.slice(head, old.length - tail), b = next.slice(head, next.length - tail);
  const signed = (sign, lines) => lines.map((line) => [sign, line]);
  const middle = [];
  let i = 0, j = 0;
  if (Math.max(a.length, b.length) <= MOST_LINES) {
    const common = Array.from({ length: a.length + 1 }, () => new Uint16Array(b.length + 1));
    for (let x = a.length - 1; x >= 0; x--) {
      for (let y = b.length - 1; y >= 0; y--) common[x][y] = a[x] === b[y] ? common[x + 1][y + 1] + 1 : Math.max(common[x + 1][y], common[x][y + 1]);
    }
    while (i < a.length && j < b.length) {
      if (a[i] === b[j]) { middle.push([" ", a[i++]]); j++; } else if (common[i + 1][j] >= common[i][j + 1]) middle.push(["-", a[i++]]);
      else middle.push(["+", b[j++]]);
    }
  }
  return [signed(" ", old.slice(0, head)), middle, signed("-", a.slice(i)), signed("+", b.slice(j)), signed(" ", old.slice(old.length - tail))].flat();
}

// The changed lines, each below the lines that it is nested in.
function changedLines(all) {
  const kept = [];
  let depth = 0;
  for (const [sign, line] of all.toReversed()) {
    const indent = /^[ -]*/.exec(line)[0].length;
    if (sign === " " && indent >= depth) continue;
    kept.push([sign, line]);
    depth = indent;
  }
  return kept.reverse();
}

function verbOf({ operation, object, previous }) {
  const wasLeaving = previous?.metadata.deletionTimestamp;
  if (operation === "create") return "created";
  if (operation === "delete") return wasLeaving ? "removed" : "deleted";
  return object?.metadata.deletionTimestamp && !wasLeaving ? "deleted" : "changed";
}

function row(time, ...content) {
  const day = new Date(time).toLocaleDateString([], { month: "short", day: "numeric" });
  return h("li", {}, h("time", { datetime: time }, `${day}, ${clock(Date.parse(time))}`), h("div", {}, ...content));
}

// The row of a change; null if it shows nothing.
function entry(item, withStatus) {
  if (item.resource === "events" && !item.group) {
    const event = item.object;
    if (!event) return null;
    const about = `${event.involvedObject?.kind?.toLowerCase() ?? ""}/${event.involvedObject?.name ?? ""}`;
    return row(item.time, h("span", { class: "event" }, badge(event.reason || "Event", event.type === "Warning" ? "warn" : ""), ` ${about}: ${event.message ?? ""}`));
  }
  const verb = verbOf(item);
  let diff = null;
  if (verb === "changed" && item.previous && item.object) {
    const lines = changedLines(compare(linesOf(item, item.previous, withStatus), linesOf(item, item.object, withStatus)));
    if (!lines.length) return null;
    diff = h("div", { class: "diff" }, lines.slice(0, 2 * MOST_LINES).map(([sign, line]) => h("div", { class: { "-": "old", "+": "new" }[sign] }, `${sign} ${line}`)));
  }
  const user = item.user.replace(/^system:serviceaccount:(?=kube-system:)/, "");
  const client = item.client && user === item.user ? `, ${item.client.split(" ")[0]}` : "";
  return row(item.time, h("b", {}, user), " ", badge(verb, TONES[verb]), " ", h("a", { href: historyOf(item) }, `${item.resource}/${item.name}`),
    h("span", { class: "quiet" }, ` revision ${item.revision}${client}`), diff);
}

// Reads the history into `list`, and then what is added to it, until `signal` aborts.
async function follow(list, note, query, withStatus, signal) {
  let since = query.since, token = "", cut = false;
  while (!signal.aborted) {
    try {
      const page = await get(`/trireme/v1/history?${new URLSearchParams({ ...query, since, objects: "true", ...(token && { continue: token }) })}`, undefined, signal);
      list.prepend(...page.items.map((item) => entry(item, withStatus)).filter(Boolean).reverse());
      for (; list.children.length > MOST; cut = true) list.lastElementChild.remove();
      token = page.continue;
      if (token) continue;
      since = String(Math.max(Number(page.revision), Number(page.items.at(-1)?.revision ?? 0)) + 1);
      note.textContent = `${list.children.length ? "" : "No changes that you may see. "}${cut ? `These are the last ${MOST}. ` : ""}The history begins on ${new Date(page.oldest).toLocaleString([], { hour12: false })}.`;
    } catch (error) {
      note.textContent = error.message;
    }
    await new Promise((done) => setTimeout(done, PAUSE_MS));
  }
}

export async function show(main, signal, [namespace = sessionStorage.getItem("namespace") || "default", group, resource, name]) {
  const scope = { ...(namespace !== "-" && { namespace }), ...(name && { group: group === "core" ? "" : group, resource, name }) };
  // A field and no choice: a deleted namespace is in no list.
  const place = h("input", { type: "search", value: namespace, list: "namespaces", "aria-label": "Namespace", id: "filter" });
  const known = h("datalist", { id: "namespaces" });
  const span = h("select", { "aria-label": "Time" }, SPANS.map(([title, hours]) => h("option", { value: hours, selected: name && hours === SPANS.at(-1)[1] }, title)));
  const status = h("input", { type: "checkbox" });
  const card = h("section", { class: "card flush" });
  let inner = new AbortController();
  signal.addEventListener("abort", () => inner.abort());
  const fill = () => {
    inner.abort();
    inner = new AbortController();
    const list = h("ol", { class: "timeline" }), note = h("p", { class: "empty" }, "…");
    card.replaceChildren(list, note);
    follow(list, note, { ...scope, since: new Date(Date.now() - span.value * 3600e3).toISOString() }, status.checked, inner.signal);
  };
  place.addEventListener("change", () => { location.hash = `#/history/${encodeURIComponent(place.value.trim() || "default")}`; });
  for (const control of [span, status]) control.addEventListener("change", fill);
  const title = name ? `${resource}/${name}${scope.namespace ? ` in ${namespace}` : ""}` : scope.namespace ?? "the cluster";
  main.replaceChildren(h("h1", {}, `History of ${title}`), h("div", { class: "tools" }, name ? [] : [place, known], span, h("label", {}, status, " Changes of status")), card);
  fill();
  if (name) return;
  const namespaces = await get("/api/v1/namespaces", undefined, signal).catch(() => ({ items: [] }));
  known.append(...namespaces.items.map((one) => h("option", { value: one.metadata.name })));
}
