// One object: its YAML as it changes, its events, and of a pod what the scheduler said and how its containers are.

import { get, getText, pathOf } from "./api.js";
import { age, badge, card, checkbox, clock, emptyNote, h } from "./dom.js";
import { TABLE, asList } from "./follow.js";
import { hrefOf } from "./place.js";
import { historyOf } from "./views-history.js";
import { EVENTS, HIGHLIGHT_MS, PODS, discovery, listCard } from "./views-lists.js";

const toneOf = (status) => ({ True: "good", False: "bad", Unknown: "warn" })[status] || "";
// Of these a False is the good news.
const INVERSE = /Pressure$|Unavailable$|^Failed$|Failure$/;

// A log shows this many of its last lines, and at most this many bytes.
const LOG_LINES = 500, LOG_BYTES = 1 << 20;
// The lists of pods and events show this many.
const RELATED_MAX = 50;
// Longer YAML is plain text: an element for each line would make each refresh slow.
const MARKED_LINES_MAX = 2000;

const isPod = (object) => object.kind === "Pod" && object.apiVersion === "v1";
const isNotFound = (error) => error?.code === 404;

// An owner reference names a kind. Discovery has its resource.
function ownerLink(screen, { apiVersion, kind, name }, namespace) {
  const group = apiVersion.includes("/") ? apiVersion.split("/")[0] : "";
  const found = discovery(screen).value?.resources.find((one) => one.group === group && one.title === kind);
  return h("a", { href: found && hrefOf(found, { namespace: !found.cluster && namespace, name }) }, `${kind} ${name}`);
}

// The log is read on request, and when the container changes, so that its lines do not move under the reader.
function logs({ place: { params }, sources }, pod) {
  const { metadata, spec, status = {} } = pod;
  const names = [...spec.containers, ...(spec.initContainers || []), ...(spec.ephemeralContainers || [])].map((one) => one.name);
  const container = names.includes(params.get("container")) ? params.get("container") : names[0], previous = params.get("previous") === "true";
  const path = `${pathOf(PODS, metadata.namespace, metadata.name)}/log?${new URLSearchParams({ container, previous, tailLines: LOG_LINES, limitBytes: LOG_BYTES })}`;
  const run = [status.containerStatuses, status.initContainerStatuses, status.ephemeralContainerStatuses].flat().find((one) => one?.name === container);
  const key = JSON.stringify([path, metadata.uid, run?.restartCount, Object.keys(run?.state ?? {})]);
  const source = spec.nodeName && sources.follow(key, ({ signal }) => getText(path, "*/*", signal), { pauseMs: Infinity, isOptional: true });
  const text = !source ? "The pod has no node yet." : source.error?.message ?? (source.isLoaded ? source.value || "The log is empty." : "Not known yet.");
  return card("Log", {},
    h("div", { class: "tools" },
      h("select", { "aria-label": "Container", name: "container" }, names.map((name) => h("option", { selected: name === container }, name))),
      checkbox("previous", previous, "Before the last restart"), h("button", { type: "button", onclick: () => source?.refresh() }, "Refresh"),
      source?.isLoaded && h("span", { class: "quiet" }, `Read at ${clock(source.readAt)}.`)),
    h("pre", { class: "log", tabindex: "0", "data-read-at": source?.isLoaded && source.readAt }, text));
}

function facts(screen, { columns, rows: [{ cells, object }] }, isSecret) {
  const { metadata } = object;
  const cell = (name) => String(cells[columns.findIndex((column) => column.name === name)]);
  const labels = Object.entries(metadata.labels || {}).map(([key, value]) => [badge(`${key}=${value}`), " "]);
  const owners = (metadata.ownerReferences || []).flatMap((owner) => [ownerLink(screen, owner, metadata.namespace), " "]);
  const node = (name) => name && h("a", { href: hrefOf({ version: "v1", plural: "nodes" }, { name }) }, name);
  const rows = [["Created", `${age(metadata.creationTimestamp)} ago`], ["Revision", metadata.resourceVersion], ["Labels", labels.length ? labels.flat() : null], ["Owner", owners.length ? owners : null]];
  if (isPod(object)) rows.push(["Phase", object.status?.phase], ["Node", node(object.spec.nodeName)], ["Address", object.status?.podIP]);
  if (isSecret) rows.push(["Type", cell("Type")], ["Keys", cell("Data")]);
  if (metadata.deletionTimestamp) rows.push(["Leaving since", clock(Date.parse(metadata.deletionTimestamp))]);
  return h("dl", { class: "facts" }, rows.filter(([, value]) => value).flatMap(([key, value]) => [h("dt", {}, key), h("dd", {}, value)]));
}

function conditions(object) {
  const all = object.status?.conditions;
  if (!Array.isArray(all) || !all.length) return null;
  const tone = (c) => (INVERSE.test(c.type) ? toneOf({ True: "False", False: "True" }[c.status]) : toneOf(c.status));
  return card("Conditions", { class: "card flush" }, h("table", {}, h("tbody", {}, all.map((c) =>
    h("tr", {}, h("td", { class: "name" }, c.type), h("td", {}, badge(c.status, tone(c))), h("td", {}, c.reason || ""), h("td", { class: "quiet" }, c.message || ""),
      h("td", { class: "num quiet" }, age(c.lastTransitionTime)))))));
}

// What the scheduler said: the condition as it stands, then its events, the latest first.
function scheduler(pod, events) {
  const condition = (pod.status?.conditions || []).find((c) => c.type === "PodScheduled");
  const said = events.filter((e) => (e.source?.component || e.reportingComponent || "").includes("scheduler"))
    .sort((a, b) => Date.parse(b.lastTimestamp || b.eventTime) - Date.parse(a.lastTimestamp || a.eventTime));
  const now = pod.spec.nodeName
    ? h("div", { class: "said good" }, `Placed on ${pod.spec.nodeName}.`)
    : h("div", { class: "said bad" }, condition?.message || "Not tried yet.");
  const reasons = !pod.spec.nodeName && condition?.message ? splitReasons(condition.message) : [];
  return card("What the scheduler said", {}, now,
    reasons.length ? h("ul", {}, reasons.map((reason) => h("li", {}, reason))) : "",
    said.map((e) => h("p", { class: "quiet" }, `${age(e.lastTimestamp || e.eventTime)} ago: `, badge(e.reason, e.type === "Warning" ? "bad" : "good"), ` ${e.message}`, e.count > 1 ? ` (${e.count} times)` : "")));
}

// "0/5 nodes are available: 2 Insufficient cpu, 3 node(s) had untolerated taint…" by reason.
function splitReasons(message) {
  const list = /available: (.*?)(?:\. preemption|\.? *$)/s.exec(message)?.[1];
  return list ? list.split(/, (?=\d)/) : [];
}

function containers(pod) {
  const specs = [...(pod.spec.initContainers || []), ...pod.spec.containers];
  const statuses = new Map([...(pod.status?.initContainerStatuses || []), ...(pod.status?.containerStatuses || [])].map((s) => [s.name, s]));
  const state = (s) => {
    if (!s) return badge("not started");
    const [name, detail] = Object.entries(s.state || {})[0] || ["waiting", {}];
    const tone = name === "running" ? (s.ready ? "good" : "warn") : name === "waiting" ? "warn" : detail.exitCode ? "bad" : "";
    return [badge(name, tone), " ", detail.reason || "", detail.message ? `: ${detail.message}` : ""];
  };
  return card("Containers", { class: "card flush" }, h("table", {}, h("tbody", {}, specs.map((c) =>
    h("tr", {}, h("td", { class: "name" }, c.name), h("td", {}, c.image), h("td", {}, state(statuses.get(c.name))),
      h("td", { class: "num" }, `${statuses.get(c.name)?.restartCount || 0} restarts`))))));
}

// The selector of an object's pods, as the server writes it: in the Table of a built-in kind, or in its Scale.
function selectorOf(screen, resource, { columns, rows: [{ cells, object }] }) {
  const cell = ["", "apps", "batch"].includes(resource.group) && cells[columns.findIndex((column) => column.name === "Selector")];
  if (cell) return cell === "<none>" ? null : cell;
  if (!object.spec?.selector) return null;
  if (!discovery(screen).value?.resources.some((one) => one.hasScale && one.group === resource.group && one.plural === resource.plural)) return null;
  const path = `${pathOf(resource, object.metadata.namespace, object.metadata.name)}/scale`;
  return screen.sources.follow(`${path} ${object.metadata.uid}`, ({ signal }) => get(path, undefined, signal), { expects: isNotFound }).value?.status?.selector;
}

// As kubectl, the page leaves out `metadata.managedFields`.
function withoutManagedFields(yaml) {
  const lines = yaml.split("\n");
  const metadata = lines.indexOf("metadata:");
  const start = lines.findIndex((line, i) => i > metadata && (line === "  managedFields:" || /^\S/.test(line)));
  if (metadata < 0 || lines[start] !== "  managedFields:") return yaml;
  return lines.toSpliced(start, lines.findIndex((line, i) => i > start && !/^  [- ] /.test(line)) - start).join("\n");
}

// The server's YAML, with the lines of the version before it.
async function readYaml(path, { value: known, signal }) {
  const text = withoutManagedFields(await getText(path, "application/yaml, application/json", signal));
  return text === known?.text ? known : { text, earlierLines: known && new Set(known.text.split(/(?<=\n)/)), changedAt: Date.now() };
}

function yamlLines({ text, earlierLines, changedAt }) {
  const lines = text.split(/(?<=\n)/);
  if (lines.length > MARKED_LINES_MAX) return text;
  return lines.map((line) => {
    const [, indent = "", key = "", rest = line] = /^([ -]*)([\w./-]+)(:\s.*)$/s.exec(line) ?? [];
    const isNew = earlierLines && Date.now() - changedAt < HIGHLIGHT_MS && !earlierLines.has(line);
    return h("span", { class: isNew && "changed" }, indent, h("span", { class: "k" }, key), rest);
  });
}

// A Secret's YAML is not asked for until the user wants to see it.
function yamlCard({ sources, state, redraw }, path, uid, isSecret) {
  const isShown = !isSecret || state.revealed === uid;
  const source = isShown ? sources.follow(`${path} as YAML ${uid}`, (self) => readYaml(path, self), { expects: isNotFound }) : null;
  const yaml = source?.value;
  const onchange = ({ target }) => { state.revealed = target.checked ? uid : null; redraw(); };
  return card(null, { class: "card flush", "data-key": "YAML" },
    h("h2", {}, "YAML, live ", h("button", { type: "button", id: "copy", disabled: !yaml, onclick: () => navigator.clipboard?.writeText(yaml.text) }, "Copy"),
      isSecret && h("label", {}, " ", h("input", { type: "checkbox", id: "reveal", checked: isShown, onchange }), " Show values")),
    yaml ? h("pre", { class: "yaml", tabindex: "0", "aria-label": "The object as YAML" }, yamlLines(yaml)) : emptyNote(!isShown, "The values are hidden."));
}

export function show(screen) {
  const { sources, state, place: { rest: [group, version, plural, named, name] } } = screen;
  if (!name) return h("div", { class: "note" }, "This address names no object.");
  const resource = { group: group === "core" ? "" : group, version, plural };
  const namespace = named === "-" ? "" : named, path = pathOf(resource, namespace, name);
  const isSecret = plural === "secrets" && !resource.group;
  const read = async ({ signal }) => asList(await get(`${path}?includeObject=${isSecret ? "Metadata" : "Object"}`, TABLE, signal));
  const source = sources.follow(path, read, { expects: isNotFound });
  const object = source.value?.rows[0].object;
  const uid = object?.metadata.uid;
  state.firstUid ??= uid;

  const fate = isNotFound(source.error) ? badge(object ? "deleted" : "not found", "bad") : uid !== state.firstUid && badge("replaced by a new object of this name", "warn");
  const head = [h("h1", {}, name), h("p", { class: "lead" }, isSecret ? "Secret" : object?.kind ?? plural, namespace && ` in ${namespace}`, " · ",
    h("a", { href: historyOf({ group: resource.group, resource: plural, namespace, name }) }, "History"), " ", fate)];
  if (!object) return head;

  const events = uid && sources.list(pathOf(EVENTS, namespace), { fieldSelector: `involvedObject.uid=${uid}`, includeObject: "Object" });
  const labelSelector = selectorOf(screen, resource, source.value);
  return [...head,
    h("div", { class: "grid" }, card("About", {}, facts(screen, source.value, isSecret)),
      isPod(object) && [scheduler(object, (events.value?.rows ?? []).map((row) => row.object)), containers(object)], conditions(object)),
    isPod(object) && logs(screen, object),
    labelSelector ? listCard(PODS, sources.list(pathOf(PODS, namespace), { labelSelector }), { limit: RELATED_MAX }) : null,
    events && listCard(EVENTS, events, { limit: RELATED_MAX }),
    yamlCard(screen, path, uid, isSecret)];
}
