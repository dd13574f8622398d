// The namespace that the views show. It can be typed: a tenant may not list namespaces, and a deleted one is in no list.

import { get, post, whoami } from "./api.js";
import { h } from "./dom.js";

// The tab's choice; else "" for all if the user may see all; else a ServiceAccount's own.
export async function currentNamespace() {
  const chosen = sessionStorage.getItem("namespace");
  if (chosen !== null) return chosen;
  const review = { apiVersion: "authorization.k8s.io/v1", kind: "SelfSubjectAccessReview", spec: { resourceAttributes: { verb: "list", resource: "pods" } } };
  try {
    if ((await post("/apis/authorization.k8s.io/v1/selfsubjectaccessreviews", review)).status.allowed) return "";
    return /^system:serviceaccount:([^:]+):/.exec((await whoami()).username)?.[1] ?? "default";
  } catch {
    // The views say what is wrong.
    return "";
  }
}

export function namespaceField(value, signal, changed) {
  const field = h("input", { type: "search", value, id: "namespace", list: "namespaces", placeholder: "All namespaces", "aria-label": "Namespace" });
  const known = h("datalist", { id: "namespaces" });
  field.addEventListener("change", () => {
    sessionStorage.setItem("namespace", field.value.trim());
    changed(field.value.trim());
  });
  get("/api/v1/namespaces", undefined, signal).then((all) => known.append(...all.items.map((one) => h("option", { value: one.metadata.name }))), () => {});
  return h("label", {}, "Namespace ", field, known);
}
