// The timeline of a namespace or an object: who changed what and when, with diffs, and Events in between. The latest comes first.

import { get, isAllowed } from "./api.js";
import { diff } from "./diff.js";
import { badge, card, checkbox, h } from "./dom.js";
import { currentNamespace, namespaceField } from "./namespace.js";
import { href } from "./place.js";

// One request reads at most this many changes.
const PAGE = 500;
// A page of the timeline ends after this many rows that are not folded, or this many requests.
const ROWS = 50, REQUESTS = 30;
// The live timeline begins again after this many new changes, so that an open tab does not grow for ever.
const LIVE_MAX = 2000;
const CONTROLLER = /^system:(apiserver$|kube-|node:|serviceaccount:kube-system:.*-(controller|collector|publisher|binder|provisioner|autoscaler|scheduler|cleaner|signer|finalizer)$)/;
const TONES = { created: "good", changed: "accent", deleted: "bad", removed: "" };

export const historyOf = ({ group, resource, namespace, name }) => href(["history", group || "core", resource, name], { namespace: namespace ?? "" });

function verbOf({ operation, object, previous }) {
  const wasLeaving = previous?.metadata.deletionTimestamp;
  if (operation === "create") return "created";
  if (operation === "delete") return wasLeaving ? "removed" : "deleted";
  return object?.metadata.deletionTimestamp && !wasLeaving ? "deleted" : "changed";
}

// In the form that the commands take.
const localTime = (time) => new Date(Date.parse(time) - new Date(time).getTimezoneOffset() * 60e3).toISOString().slice(0, 19).replace("T", " ");

const isByController = ({ user, resource }) => resource === "events" || CONTROLLER.test(user);

// What the timeline keeps of a change: not its objects, and so no value of a Secret. Null if it shows nothing.
function summarize(item, withStatus) {
  const { object, previous, ...change } = item;
  if (item.resource === "events" && !item.group) return object ? { ...change, event: object } : null;
  const verb = verbOf(item), isSecret = item.resource === "secrets" && !item.group;
  const isUpdate = verb === "changed" && previous && object;
  const lines = isUpdate ? diff(previous, object, { isSecret, withStatus }) : [];
  if (isUpdate && !lines.length) return null;
  const isOfStatus = isUpdate && withStatus && !diff(previous, object, { isSecret, withStatus: false }).length;
  return { ...change, verb, lines, canUndo: !item.unreadable && !previous?.metadata.deletionTimestamp && !isOfStatus };
}

function row(change) {
  const { event, verb, lines, revision, time } = change;
  const item = (...content) => h("li", { "data-key": revision }, h("time", { datetime: time }, localTime(time)), h("div", {}, ...content));
  if (event) {
    const about = `${event.involvedObject?.kind?.toLowerCase() ?? ""}/${event.involvedObject?.name ?? ""}`;
    return item(h("span", { class: "event" }, badge(event.reason || "Event", event.type === "Warning" ? "warn" : ""), ` ${about}: ${event.message ?? ""}`));
  }
  const client = change.client && !isByController(change) ? `, ${change.client.split(" ")[0]}` : "";
  return item(h("b", {}, change.user), " ", badge(verb, TONES[verb]), " ", h("a", { href: historyOf(change) }, `${change.resource}/${change.name}`),
    h("span", { class: "quiet" }, ` ${change.namespace && `in ${change.namespace}, `}revision ${revision}${client}`),
    lines.length > 0 && h("div", { class: "diff" }, lines.map(([sign, line]) => h("div", { class: { "-": "old", "+": "new" }[sign] }, `${sign} ${line}`))),
    // The command has no text that a user chose.
    change.canUndo && h("code", { class: "undo" }, `trireme undo --revision ${revision}`));
}

// Adds a page of earlier changes. The API lists the oldest first, so they are read in ranges of revisions that fit one answer.
async function readEarlier(timeline, read, isFolded) {
  for (let rows = 0, requests = 0; rows < ROWS && requests < REQUESTS && !timeline.oldest; requests++) {
    const { until, width } = timeline, since = Math.max(until - width + 1, 0);
    const page = await read({ since, until });
    if (page.continue && Number(page.continue) < until) { timeline.width = Math.ceil(width / 4); continue; }
    timeline.changes.push(...page.changes);
    rows += page.changes.filter((change) => !isFolded(change)).length;
    if (page.items.length < PAGE / 2) timeline.width *= 2;
    timeline.until = since - 1;
    if (timeline.until <= Number(page.oldestRevision)) timeline.oldest = page.oldest;
  }
  timeline.wantsEarlier = false;
}

// The timeline has the changes after the revision `until` and up to `newest`, the latest first.
async function readTimeline(source, query, withStatus, isFolded) {
  const read = async (range) => {
    const page = await get(`/trireme/v1/history?${new URLSearchParams({ ...query, limit: PAGE, objects: "true", ...range })}`, undefined, source.signal);
    source.progress();
    return { ...page, changes: page.items.map((item) => summarize(item, withStatus)).filter(Boolean).reverse() };
  };
  if (!source.value || source.value.added > LIVE_MAX) {
    const newest = Number((await read({ until: 0 })).revision);
    // Without a resource, the API leaves out what the user may not see.
    const seesAll = Boolean(query.resource) || await isAllowed({ verb: "history", group: "*", resource: "*", namespace: query.namespace });
    source.value = { changes: [], newest, until: newest, width: PAGE, added: 0, oldest: null, wantsEarlier: true, seesAll };
  }
  const timeline = source.value;
  if (timeline.wantsEarlier) await readEarlier(timeline, read, isFolded);
  for (let hasMore = true; hasMore && timeline.added <= LIVE_MAX;) {
    const page = await read({ since: timeline.newest + 1 });
    timeline.changes.unshift(...page.changes);
    timeline.added += page.changes.length;
    timeline.newest = Number(page.continue || page.revision);
    hasMore = Boolean(page.continue);
  }
  return timeline;
}

// Consecutive folded changes share a row, which is known by the oldest of them. Only an open fold is filled.
function rows({ state, redraw }, changes, isFolded) {
  const open = (state.openFolds ??= new Set());
  const runs = [];
  for (const change of changes) {
    if (isFolded(change) && Array.isArray(runs.at(-1))) runs.at(-1).push(change);
    else runs.push(isFolded(change) ? [change] : change);
  }
  return runs.map((run) => {
    if (!Array.isArray(run)) return row(run);
    const key = run.at(-1).revision;
    const ontoggle = ({ target }) => { open[target.open ? "add" : "delete"](key); redraw(); };
    return h("li", { class: "folded", "data-key": `fold ${key}` }, h("details", { ontoggle },
      h("summary", {}, `Controllers and Events: ${run.length}`), open.has(key) && h("ol", { class: "timeline" }, run.map(row))));
  });
}

function ending(source) {
  const timeline = source.value;
  if (!timeline) return "Not known yet.";
  if (timeline.oldest) {
    const hint = timeline.seesAll ? "" : " You see only the kinds for which a role gives you the verb “history”.";
    return `${timeline.changes.length || !source.isCurrent ? "" : "No change matches. "}The history begins at ${localTime(timeline.oldest)}.${hint}`;
  }
  const onclick = () => { timeline.wantsEarlier = true; source.refresh(); };
  return [source.isLoaded && h("button", { type: "button", id: "earlier", onclick }, "Earlier"), ` Read back to revision ${timeline.until + 1}.`];
}

export function show(screen) {
  const { rest: [group, resource, name], params } = screen.place;
  const namespace = currentNamespace(screen);
  const user = params.get("user") ?? "", folds = params.get("fold") !== "false", withStatus = params.get("status") === "true";
  const isFolded = (change) => folds && !user && isByController(change);
  const query = { namespace, user, ...(name && { group: group === "core" ? "" : group, resource, name }) };
  const key = JSON.stringify(["history", query, folds, withStatus]);
  const source = namespace !== null && screen.sources.follow(key, (self) => readTimeline(self, query, withStatus, isFolded));
  const title = name ? `${resource}/${name}${namespace ? ` in ${namespace}` : ""}` : namespace || "the cluster";
  return [h("h1", {}, `History of ${title}`),
    h("div", { class: "tools" }, !name && namespaceField(screen, namespace ?? ""),
      h("input", { type: "search", id: "user", name: "user", value: user, placeholder: "All users", "aria-label": "User" }),
      checkbox("fold", folds, "Fold controllers"), checkbox("status", withStatus, "Changes of status")),
    source && card(null, { class: "card flush", "data-key": key },
      h("ol", { class: "timeline" }, rows(screen, source.value?.changes ?? [], isFolded)), h("p", { class: "empty" }, ending(source)))];
}
