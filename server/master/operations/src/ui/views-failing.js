// What is failing: masters, nodes, workloads, claims and pods, each with its last warning.

import { pathOf } from "./api.js";
import { badge, card, emptyNote, h, rowLink, table } from "./dom.js";
import { currentNamespace, namespaceField, requireNamespace } from "./namespace.js";
import { href, hrefOf, kindOf } from "./place.js";
import { clusterSource } from "./views-cluster.js";
import { EVENTS, ROWS_MAX } from "./views-lists.js";

// Of each kind in each namespace. More would hide the others.
const GROUPS_MAX = 10;
// A tenant may not see masters and nodes.
const MAY_BE_REFUSED = { expects: ({ code }) => code === 403 };

const notReady = ({ Ready }) => (/^(\d+)\/(?!\1$)/.test(Ready) ? `${Ready} ready` : null);
// Group, resource, and the trouble that a row of `kubectl get` and the object's last warning show.
const CHECKS = [
  ["", "nodes", ({ Status }) => !Status.startsWith("Ready") && Status],
  ["apps", "deployments", notReady],
  ["apps", "statefulsets", notReady],
  ["apps", "daemonsets", ({ Ready, Desired }) => notReady({ Ready: `${Ready}/${Desired}` })],
  ["batch", "jobs", ({ Status }, warning) => (Status.startsWith("Fail") ? Status : Status === "Running" && warning?.reason === "FailedCreate" && "pods were refused")],
  ["", "persistentvolumeclaims", ({ Status }) => Status !== "Bound" && Status],
  ["", "pods", (row) => (row.Status === "Running" ? notReady(row) : !["Completed", "Succeeded"].includes(row.Status) && row.Status)],
];

const ownerOf = (metadata) => metadata.ownerReferences?.find((reference) => reference.controller)?.uid;

// The failing objects of a list. Those of one owner with the same trouble share a row.
function failing(resource, troubleOf, { columns = [], rows = [] } = {}, warnings) {
  const found = rows.flatMap(({ cells, object: { metadata } }) => {
    const trouble = troubleOf(Object.fromEntries(columns.map((column, i) => [column.name, cells[i]])), warnings.get(metadata.uid));
    return trouble ? [{ metadata, trouble }] : [];
  });
  return [...Map.groupBy(found, ({ metadata }) => metadata.namespace)].flatMap(([namespace, all]) => {
    const groups = [...Map.groupBy(all, ({ metadata, trouble }) => `${ownerOf(metadata) ?? metadata.uid} ${trouble}`).values()];
    const shown = groups.slice(0, GROUPS_MAX).map(([{ metadata, trouble }, ...alike]) => ({
      key: metadata.uid, name: `${resource.plural}/${metadata.name}`, alike: alike.length, namespace, trouble, href: hrefOf(resource, metadata),
    }));
    const more = groups.slice(GROUPS_MAX).flat().length;
    const list = href(["objects"], { kind: kindOf(resource), namespace });
    return more ? [...shown, { key: list, name: resource.plural, namespace, trouble: `${more} more`, href: list }] : shown;
  });
}

function masters({ members = [], outage } = {}) {
  const troubleOf = ({ report, lacksData }) =>
    (lacksData ? "has no data" : !report ? "does not answer" : !report.ready ? "not ready" : report.kmsError ? "the KMS check fails" : report.backups?.failing && "backups fail");
  const rows = members.map((member) => ({ key: member.name, name: `master ${member.name}`, trouble: troubleOf(member) }));
  if (outage) rows.unshift({ key: "cluster", name: "cluster", trouble: outage.lacksQuorum ? "no quorum" : "no leader", message: `Next step: ${outage.nextStep}` });
  return rows.filter((row) => row.trouble).map((row) => ({ ...row, href: "#/cluster" }));
}

// The last warning about each object, by its UID. That of a ReplicaSet which lacks pods also counts for its Deployment.
function lastWarnings({ sources }, events, namespace) {
  const timeOf = (event) => event.series?.lastObservedTime ?? event.lastTimestamp ?? event.eventTime ?? "";
  const all = (events.value?.rows ?? []).map((row) => row.object).sort((a, b) => (timeOf(a) < timeOf(b) ? -1 : Number(timeOf(a) > timeOf(b))));
  const warnings = new Map(all.map((event) => [event.involvedObject.uid, event]));
  if (!all.some((event) => event.involvedObject.kind === "ReplicaSet")) return warnings;

  const sets = sources.list(pathOf({ group: "apps", version: "v1", plural: "replicasets" }, namespace), {}, MAY_BE_REFUSED);
  for (const { cells: [, desired, current], object: { metadata } } of sets.value?.rows ?? []) {
    if (ownerOf(metadata) && current < desired && warnings.has(metadata.uid)) warnings.set(ownerOf(metadata), warnings.get(metadata.uid));
  }
  return warnings;
}

function survey(screen, namespace) {
  const { sources } = screen;
  requireNamespace(screen, namespace);
  const cluster = clusterSource(screen, MAY_BE_REFUSED);
  const events = sources.list(pathOf(EVENTS, namespace), { fieldSelector: "type=Warning", includeObject: "Object" }, MAY_BE_REFUSED);
  const warnings = lastWarnings(screen, events, namespace);
  const checked = new Map([["masters", cluster]]);
  const rows = masters(cluster.value).concat(CHECKS.flatMap(([group, plural, troubleOf]) => {
    const resource = { group, version: "v1", plural };
    // A user who may not see pods has most likely the wrong namespace.
    checked.set(plural, sources.list(pathOf(resource, plural === "nodes" ? "" : namespace), {}, plural === "pods" ? {} : MAY_BE_REFUSED));
    return failing(resource, troubleOf, checked.get(plural).value, warnings);
  }));
  checked.set("events", events);

  const refused = [...checked.keys()].filter((name) => checked.get(name).error?.code === 403);
  const isCurrent = sources.isSettled && !sources.troubled.length;
  const columns = [
    { title: "Namespace", class: "quiet", cell: (row) => row.namespace },
    { title: "Object", class: "name", cell: (row) => [rowLink(row.href, row.name), row.alike > 0 && h("span", { class: "quiet" }, ` and ${row.alike} more`)] },
    { title: "State", cell: (row) => badge(row.trouble, "bad") },
    { title: "Warning", cell: (row) => row.message ?? warnings.get(row.key)?.message },
  ];
  return [card(null, { class: "card flush" },
    rows.length ? table(columns, rows.slice(0, ROWS_MAX), (row) => ({ "data-key": row.key, "data-href": row.href })) : emptyNote(isCurrent, "Nothing is failing."),
    rows.length > ROWS_MAX && h("p", { class: "empty" }, `${rows.length - ROWS_MAX} more are not shown. Choose a namespace.`)),
  refused.length > 0 && h("p", { class: "quiet" }, `Not checked: ${refused.join(", ")}.`)];
}

export function show(screen) {
  const namespace = currentNamespace(screen);
  return [h("h1", {}, "What is failing"), h("div", { class: "tools" }, namespaceField(screen, namespace ?? "")), namespace !== null && survey(screen, namespace)];
}
