// The timeline of a namespace or an object: who changed what and when, with diffs, and Events in between. The latest comes first.

import { get, pause } from "./api.js";
import { badge, h } from "./dom.js";
import { currentNamespace, namespaceField } from "./namespace.js";
import { withoutValues } from "./secrets.js";
import { toText } from "./yaml.js";

// One request reads at most this many changes.
const PAGE = 500;
// A page of the timeline ends after this many rows that are not folded, or this many requests.
const ROWS = 50, REQUESTS = 30;
// The live timeline begins again after this many new changes, so that an open tab does not grow for ever.
const LIVE_MAX = 10000;
const CONTROLLER = /^system:(apiserver$|kube-|node:|serviceaccount:kube-system:.*-(controller|collector|publisher|binder|provisioner|autoscaler|scheduler|cleaner|signer|finalizer)$)/;
// Between two requests for new changes.
const PAUSE_MS = 2000;
// Versions whose differing parts have more lines are shown as replaced: comparing costs the square.
const MOST_LINES = 1000;
const TONES = { created: "good", changed: "accent", deleted: "bad", removed: "" };

export const historyOf = ({ group, resource, namespace, name }) =>
  `#/history/${[namespace || "-", group || "core", resource, name].map(encodeURIComponent).join("/")}`;

// The lines of a version, without what the server keeps for itself, and without the values of a Secret.
function linesOf(item, version, withStatus) {
  const object = item.resource === "secrets" && !item.group ? withoutValues(version, item.previous) : version;
  const { managedFields, resourceVersion, generation, ...metadata } = object.metadata;
  const { "kubectl.kubernetes.io/last-applied-configuration": applied, ...annotations } = metadata.annotations || {};
  const shown = { ...object, metadata: { ...metadata, annotations } };
  if (!Object.keys(annotations).length) delete shown.metadata.annotations;
  if (!withStatus) delete shown.status;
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

// In the form that the commands take.
const localTime = (time) => new Date(Date.parse(time) - new Date(time).getTimezoneOffset() * 60e3).toISOString().slice(0, 19).replace("T", " ");

const row = (time, ...content) => h("li", {}, h("time", { datetime: time }, localTime(time)), h("div", {}, ...content));

const isByController = ({ user, resource }) => resource === "events" || CONTROLLER.test(user);

// The command has no text that a user chose.
function undoCommand(item, verb) {
  const isOfStatus = verb === "changed" && item.previous && item.object && String(linesOf(item, item.previous)) === String(linesOf(item, item.object));
  if (item.unreadable || item.previous?.metadata.deletionTimestamp || isOfStatus) return null;
  return h("code", { class: "undo" }, `trireme undo --revision ${item.revision}`);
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
  const client = item.client && !isByController(item) ? `, ${item.client.split(" ")[0]}` : "";
  return row(item.time, h("b", {}, item.user), " ", badge(verb, TONES[verb]), " ", h("a", { href: historyOf(item) }, `${item.resource}/${item.name}`),
    h("span", { class: "quiet" }, ` ${item.namespace && `in ${item.namespace}, `}revision ${item.revision}${client}`), diff, undoCommand(item, verb));
}

// Adds a change at the top or the bottom. Controllers' changes join the fold at that end. Returns whether a row shows.
function add(list, item, options, isNew) {
  const element = entry(item, options.withStatus);
  const put = (parent, child) => parent.insertBefore(child, isNew ? parent.firstChild : null);
  if (!element) return false;
  if (!options.folds || !isByController(item)) return Boolean(put(list, element));
  const end = isNew ? list.firstChild : list.lastChild;
  const fold = end?.matches(".folded") ? end : put(list, h("li", { class: "folded" }, h("details", {}, h("summary"), h("ol", { class: "timeline" }))));
  const rows = fold.querySelector("ol");
  put(rows, element);
  fold.querySelector("summary").textContent = `Controllers and Events: ${rows.childElementCount}`;
  return false;
}

// Fills `card` with the latest changes, and follows new ones until `signal` aborts.
async function timeline(card, query, options, signal) {
  const read = (range) => get(`/trireme/v1/history?${new URLSearchParams({ ...query, limit: PAGE, objects: "true", ...range })}`, undefined, signal);
  const list = h("ol", { class: "timeline" }), note = h("span", {}, "…"), trouble = h("div", { class: "note", hidden: true });
  const earlier = h("button", { type: "button", id: "earlier", hidden: true }, "Earlier");
  const report = (error) => Object.assign(trouble, { textContent: error?.message, hidden: !error });
  card.replaceChildren(trouble, list, h("p", { class: "empty" }, earlier, " ", note));
  // The API lists the oldest first, so earlier changes are read in ranges of revisions that fit one answer.
  let until = 0, width = PAGE;
  const readEarlier = async () => {
    for (let rows = 0, requests = 0; rows < ROWS && requests < REQUESTS; requests++) {
      const since = Math.max(until - width + 1, 0);
      const page = await read({ since, until });
      if (page.continue && Number(page.continue) < until) { width = Math.ceil(width / 4); continue; }
      for (const item of page.items.reverse()) rows += add(list, item, options, false);
      if (page.items.length < PAGE / 2) width *= 2;
      until = since - 1;
      if (until <= Number(page.oldestRevision)) return `${list.firstChild ? "" : "No earlier changes that you may see: that takes the verb “history” in a role. "}The history begins at ${localTime(page.oldest)}.`;
    }
    return null;
  };
  earlier.onclick = async () => {
    earlier.hidden = true;
    note.textContent = "…";
    const end = await readEarlier().catch((error) => { report(error); });
    note.textContent = end ?? `Read back to revision ${until + 1}.`;
    earlier.hidden = Boolean(end);
  };
  let newest = null;
  for (let count = 0; !signal.aborted;) {
    if (count > LIVE_MAX) return timeline(card, query, options, signal);
    try {
      const page = await read(newest === null ? { until: 0 } : { since: newest + 1 });
      report(null);
      if (newest === null) { until = Number(page.revision); earlier.onclick(); }
      newest = Number(page.continue || page.revision);
      page.items.forEach((item) => add(list, item, options, true));
      count += page.items.length;
      if (page.continue) continue;
    } catch (error) {
      report(error);
    }
    await pause(PAUSE_MS);
  }
}

export async function show(main, signal, [named, group, resource, name]) {
  const namespace = named === "-" ? "" : named ?? await currentNamespace();
  if (signal.aborted) return;
  const scope = { namespace, ...(name && { group: group === "core" ? "" : group, resource, name }) };
  const user = h("input", { type: "search", id: "user", placeholder: "All users", "aria-label": "User" });
  const folds = h("input", { type: "checkbox", id: "fold", checked: true });
  const status = h("input", { type: "checkbox" });
  const card = h("section", { class: "card flush" });
  let inner = new AbortController();
  signal.addEventListener("abort", () => inner.abort());
  const fill = () => {
    inner.abort();
    inner = new AbortController();
    timeline(card, { ...scope, user: user.value.trim() }, { withStatus: status.checked, folds: folds.checked && !user.value }, inner.signal);
  };
  for (const control of [user, folds, status]) control.addEventListener("change", fill);
  const place = name ? "" : namespaceField(namespace, signal, (next) => { location.hash = `#/history/${encodeURIComponent(next || "-")}`; });
  const title = name ? `${resource}/${name}${namespace && ` in ${namespace}`}` : namespace || "the cluster";
  main.replaceChildren(h("h1", {}, `History of ${title}`),
    h("div", { class: "tools" }, place, user, h("label", {}, folds, " Fold controllers"), h("label", {}, status, " Changes of status")), card);
  fill();
}
