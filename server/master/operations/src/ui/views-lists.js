// Lists of objects, live: what `kubectl get` would print, from the same Tables.

import { get, pathOf } from "./api.js";
import { badge, card, emptyNote, h, rowLink, table } from "./dom.js";
import { keyOf } from "./follow.js";
import { currentNamespace, namespaceField, requireNamespace } from "./namespace.js";
import { hrefOf, kindOf } from "./place.js";

// More rows would make each refresh slow. The filter searches all.
export const ROWS_MAX = 500;
// A row that has changed is highlighted for this long.
export const HIGHLIGHT_MS = 2200;
const DISCOVERY = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList";
// Kinds change rarely.
const DISCOVERY_PAUSE_MS = 10000;

const TONES = {
  Running: "good", Ready: "good", Active: "good", Bound: "good", Complete: "good", Completed: "", Succeeded: "", Normal: "", True: "good",
  Pending: "warn", ContainerCreating: "warn", Terminating: "warn", Unknown: "warn", Warning: "warn", SchedulingDisabled: "warn",
  Failed: "bad", NotReady: "bad", Error: "bad", CrashLoopBackOff: "bad", ImagePullBackOff: "bad", Evicted: "bad", FailedScheduling: "bad",
};

const toned = new Set(["status", "type", "reason"]);

function cell(column, value) {
  const name = column.name.toLowerCase();
  const text = value === null || value === undefined ? "" : String(value);
  if (toned.has(name) && text) {
    return text.split(",").map((part) => badge(part, TONES[part] ?? ""));
  }
  const ready = /^(\d+)\/(\d+)$/.exec(text);
  if (name === "ready" && ready) {
    const [have, want] = [Number(ready[1]), Number(ready[2])];
    return [h("progress", { class: `meter ${have < want ? "part" : ""}`, value: want ? have : 1, max: want || 1, "aria-hidden": "true" }), text];
  }
  return text;
}

// A list in a card. Resources: { group, version, plural, title }.
export function listCard(resource, source, { showsNamespace = false, filter = "", limit = ROWS_MAX } = {}) {
  const { columns = [], rows = [] } = source.value ?? {};
  const wanted = filter.trim().toLowerCase();
  const matches = ({ cells, object: { metadata } }) => `${metadata.namespace ?? ""}/${metadata.name} ${cells.join(" ")}`.toLowerCase().includes(wanted);
  const found = wanted ? rows.filter(matches) : rows;
  const addressOf = (row) => hrefOf(resource, row.object.metadata);
  const shown = columns.flatMap((column, i) => {
    if (column.priority) return [];
    if (column.name === "Name") return { title: column.name, class: "name", cell: (row) => rowLink(addressOf(row), String(row.cells[i])) };
    return { title: column.name, cell: (row) => cell(column, row.cells[i]) };
  });
  if (showsNamespace) shown.unshift({ title: "Namespace", class: "quiet", cell: (row) => row.object.metadata.namespace });
  const attributesOf = (row) => ({ "data-key": keyOf(row), "data-href": addressOf(row), class: Date.now() - row.changedAt < HIGHLIGHT_MS && "changed" });
  const total = source.value ? `${wanted ? `${found.length} of ` : ""}${rows.length}${source.isLoaded ? "" : " so far"}` : "";
  return card(null, { class: "card flush", "data-key": kindOf(resource) },
    h("h2", {}, resource.title, " ", h("span", { class: "quiet" }, total)),
    found.length ? table(shown, found.slice(0, limit), attributesOf) : emptyNote(source.isCurrent, rows.length ? "None matches the filter." : "There are none."),
    found.length > limit && h("p", { class: "empty", "data-key": "more" }, `${found.length - limit} more are not shown.`));
}

const CORE = (plural, title) => ({ group: "", version: "v1", plural, title });
const APPS = (plural, title) => ({ group: "apps", version: "v1", plural, title });
const BATCH = (plural, title) => ({ group: "batch", version: "v1", plural, title });

export const PODS = CORE("pods", "Pods");
export const EVENTS = CORE("events", "Events");

// A screen of lists with a filter and a choice of namespace. Of several lists, the empty ones are left out.
function lists(screen, title, resources, choice = null) {
  const filter = screen.place.params.get("filter") ?? "";
  const isNamespaced = resources.some((resource) => !resource.cluster);
  const namespace = isNamespaced ? currentNamespace(screen) : "";
  const cards = () => {
    requireNamespace(screen, namespace);
    const all = resources.map((resource) => [resource, screen.sources.list(pathOf(resource, namespace))]);
    const shown = all.filter(([, source]) => all.length === 1 || source.value?.rows.length);
    if (all.length && !shown.length) return card(null, { class: "card flush" }, emptyNote(all.every(([, source]) => source.isCurrent), "There are none."));
    return shown.map(([resource, source]) => listCard(resource, source, { showsNamespace: isNamespaced && !namespace, filter }));
  };
  return [h("h1", {}, title),
    h("div", { class: "tools", "data-key": "tools" }, choice,
      h("input", { type: "search", placeholder: "Filter  ( / )", "aria-label": "Filter", id: "filter", name: "filter", value: filter, autocomplete: "off" }),
      isNamespaced && namespaceField(screen, namespace ?? "")),
    namespace !== null && h("div", { "data-key": "lists" }, cards())];
}

export const nodes = (screen) => lists(screen, "Nodes", [{ ...CORE("nodes", "Nodes"), cluster: true }]);

export const workloads = (screen) => lists(screen, "Workloads", [APPS("deployments", "Deployments"), APPS("statefulsets", "Stateful sets"),
  APPS("daemonsets", "Daemon sets"), BATCH("jobs", "Jobs"), BATCH("cronjobs", "Cron jobs"), APPS("replicasets", "Replica sets")]);

export const pods = (screen) => lists(screen, "Pods", [PODS]);

// Every resource that can be listed, in the most preferred version that has it, and the API versions that do not answer.
async function discover(source) {
  const answers = await Promise.all(["/api", "/apis"].map((path) => get(path, DISCOVERY, source.signal)));
  const found = new Map(), unavailable = [];
  for (const { metadata: { name: group = "" } = {}, versions = [] } of answers.flatMap((answer) => answer.items)) {
    for (const { version, freshness, resources = [] } of versions) {
      if (freshness === "Stale") unavailable.push(`${version}.${group}`);
      for (const { resource: plural, responseKind, scope, verbs, subresources = [] } of resources) {
        const hasScale = subresources.some(({ subresource }) => subresource === "scale");
        const one = { group, version, plural, title: responseKind?.kind ?? plural, cluster: scope === "Cluster", hasScale };
        if (verbs?.includes("list") && !found.has(kindOf(one))) found.set(kindOf(one), one);
      }
    }
  }
  return { resources: [...found.values()].sort((a, b) => a.title.localeCompare(b.title) || a.group.localeCompare(b.group)), unavailable };
}

export const discovery = ({ sources }) => sources.follow("discovery", discover, { pauseMs: DISCOVERY_PAUSE_MS });

export function objects(screen) {
  const source = discovery(screen);
  const { resources = [], unavailable = [] } = source.value ?? {};
  const wanted = screen.place.params.get("kind") ?? "configmaps.core";
  const chosen = resources.filter((r) => kindOf(r) === wanted);
  const option = (r) => h("option", { value: kindOf(r), "data-key": kindOf(r), selected: r === chosen[0] }, r.group ? `${r.title} (${r.group})` : r.title);
  const choice = h("select", { "aria-label": "Kind", id: "kind", name: "kind" }, !chosen.length && h("option", { value: wanted }, wanted), resources.map(option));
  const [title, tools, cards] = lists(screen, "Objects", chosen, choice);
  const missing = (name) => h("div", { class: "note" }, "The kinds of APIService ",
    h("a", { href: hrefOf({ group: "apiregistration.k8s.io", version: "v1", plural: "apiservices" }, { name }) }, name), " are missing: it is not available.");
  return [title, tools, unavailable.map(missing), source.isCurrent && !chosen.length && h("div", { class: "note" }, `The cluster serves no kind ${wanted}.`), cards];
}
