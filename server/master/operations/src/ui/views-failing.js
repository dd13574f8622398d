// The first screen: what is failing. It polls, because a browser opens only six connections to `kubectl proxy`.

import { TABLE, get, pause } from "./api.js";
import { badge, h, table } from "./dom.js";
import { currentNamespace, namespaceField } from "./namespace.js";
import { hrefOf, pathOf } from "./views-lists.js";

const PAUSE_MS = 3000;
// Of each kind. More would hide the other kinds.
const ROWS_MAX = 30;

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

async function failing([group, plural, troubleOf], namespace, warnings, signal) {
  const resource = { group, version: "v1", plural };
  const found = [];
  let token = "";
  do {
    const page = await get(`${pathOf(resource, plural === "nodes" ? "" : namespace)}?limit=1000&continue=${encodeURIComponent(token)}`, TABLE, signal);
    for (const { cells, object: { metadata } } of page.rows ?? []) {
      const trouble = troubleOf(Object.fromEntries(page.columnDefinitions.map((column, i) => [column.name, cells[i]])), warnings.get(metadata.uid));
      if (trouble) found.push({ name: `${plural}/${metadata.name}`, namespace: metadata.namespace, uid: metadata.uid, trouble, href: hrefOf(resource, metadata) });
    }
    token = page.metadata.continue;
  } while (token);
  if (found.length > ROWS_MAX) found.push({ name: plural, trouble: `${found.splice(ROWS_MAX).length} more`, href: `#/objects/${plural}.${group || "core"}` });
  return found;
}

async function masters(signal) {
  const { members } = await get("/trireme/cluster", undefined, signal);
  const troubleOf = (report) => (!report ? "does not answer" : !report.ready ? "not ready" : report.kmsError ? "the KMS check fails" : report.backups?.failing && "backups fail");
  return members.map(({ name, report }) => ({ name: `master ${name}`, trouble: troubleOf(report), href: "#/cluster" })).filter((row) => row.trouble);
}

// The last warning about each object, by its UID. That of a ReplicaSet which lacks pods also counts for its Deployment.
async function lastWarnings(namespace, signal) {
  const list = (resource, query, accept) => get(`${pathOf({ version: "v1", ...resource }, namespace)}?limit=1000${query}`, accept, signal).catch(() => ({}));
  const { items = [] } = await list({ plural: "events" }, "&fieldSelector=type%3DWarning");
  const warnings = new Map(items.map((event) => [event.involvedObject.uid, event]));
  if (!items.some((event) => event.involvedObject.kind === "ReplicaSet")) return warnings;

  const { rows } = await list({ group: "apps", plural: "replicasets" }, "", TABLE);
  for (const { cells: [, desired, current], object: { metadata } } of rows ?? []) {
    const owner = metadata.ownerReferences?.find((reference) => reference.controller);
    if (owner && current < desired && warnings.has(metadata.uid)) warnings.set(owner.uid, warnings.get(metadata.uid));
  }
  return warnings;
}

async function survey(namespace, signal) {
  const warnings = await lastWarnings(namespace, signal);
  const results = await Promise.allSettled([masters(signal), ...CHECKS.map((check) => failing(check, namespace, warnings, signal))]);
  const rows = results.flatMap((result) => result.value ?? []);
  const unread = ["masters", ...CHECKS.map(([, plural]) => plural)].filter((_, i) => results[i].reason);
  // A tenant may not see masters and nodes. One who may not see pods has most likely the wrong namespace.
  const error = results.at(-1).reason ?? results.find(({ reason }) => reason && reason.code !== 403)?.reason;
  const columns = [
    { title: "Namespace", class: "quiet", cell: (row) => row.namespace },
    { title: "Object", class: "name", cell: (row) => row.name },
    { title: "State", cell: (row) => badge(row.trouble, "bad") },
    { title: "Warning", cell: (row) => row.uid && warnings.get(row.uid)?.message },
  ];
  const list = rows.length ? table(columns, rows, (row) => row.href) : !error && h("p", { class: "empty" }, "Nothing is failing.");
  return h("div", {}, error ? h("div", { class: "note" }, error.message) : "", list ? h("section", { class: "card flush" }, list) : "",
    unread.length ? h("p", { class: "quiet" }, `Not checked: ${unread.join(", ")}.`) : "");
}

export async function show(main, signal) {
  let namespace = await currentNamespace();
  if (signal.aborted) return;
  const place = h("div", {}, "…");
  const draw = async () => {
    const asked = namespace;
    const content = await survey(asked, signal);
    // An unchanged table keeps its focus.
    if (asked === namespace && !content.isEqualNode(place.firstChild)) place.replaceChildren(content);
  };
  main.replaceChildren(h("h1", {}, "What is failing"), h("div", { class: "tools" }, namespaceField(namespace, signal, (next) => { namespace = next; draw(); })), place);
  while (!signal.aborted) {
    const begun = Date.now();
    await draw();
    // A large cluster is asked less often.
    await pause(PAUSE_MS + 3 * (Date.now() - begun));
  }
}
