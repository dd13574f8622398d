// The namespace that the views show. It can be typed: a tenant may not list namespaces, and a deleted one is in no list.

import { get, isAllowed, pathOf, whoami } from "./api.js";
import { h } from "./dom.js";
import { hrefWith } from "./place.js";

const NAMESPACES = { version: "v1", plural: "namespaces" };
// The suggestions need not be current.
const SUGGESTIONS_PAUSE_MS = 30000;

// "" for all if the user may see all; else a ServiceAccount's own.
async function defaultNamespace() {
  if (await isAllowed({ verb: "list", resource: "pods" })) return "";
  return /^system:serviceaccount:([^:]+):/.exec((await whoami()).username)?.[1] ?? "default";
}

// The namespace in the address. If it has none, the user's default is put there; null until that is known.
export function currentNamespace({ place, sources }) {
  if (place.params.has("namespace")) return place.params.get("namespace");
  const { value = null } = sources.follow("default namespace", defaultNamespace, { pauseMs: Infinity });
  if (value !== null) history.replaceState(null, "", hrefWith({ namespace: value }));
  return value;
}

// Lists in a mistyped namespace are empty, and do not fail. This source does.
export function requireNamespace({ sources }, namespace) {
  const path = pathOf(NAMESPACES, "", namespace);
  if (namespace) sources.follow(path, ({ signal }) => get(path, undefined, signal), { expects: ({ code }) => code === 403 });
}

export function namespaceField({ sources }, value) {
  const known = sources.list(pathOf(NAMESPACES), {}, { isOptional: true, pauseMs: SUGGESTIONS_PAUSE_MS }).value?.rows ?? [];
  return h("label", { "data-key": "namespace" }, "Namespace ",
    h("input", { type: "search", value, id: "namespace", name: "namespace", list: "namespaces", placeholder: "All namespaces", autocomplete: "off" }),
    h("datalist", { id: "namespaces" }, known.map((row) => h("option", { value: row.object.metadata.name }))));
}
