// The place that the page shows is its address: `#/VIEW/MORE?namespace=shop&filter=web`.

/** @typedef {{ path: string, view: string, rest: string[], params: URLSearchParams }} Place */

/** A stray `%` stands for itself. @param {string} part */
function decode(part) {
  try { return decodeURIComponent(part); } catch { return part; }
}

/** @returns {Place} */
export function currentPlace() {
  const [, path, query] = /^#?\/?([^?]*)\??(.*)$/.exec(location.hash);
  const [view = "", ...rest] = path.split("/").filter(Boolean).map(decode);
  return { path, view, rest, params: new URLSearchParams(query) };
}

/** Parameters that are null or undefined are left out. @param {string[]} parts @param {Record<string, string?>} [params] */
export function href(parts, params = {}) {
  const query = String(new URLSearchParams(Object.entries(params).filter(([, value]) => value != null)));
  return `#/${parts.map(encodeURIComponent).join("/")}${query && `?${query}`}`;
}

/** The current address with other parameters. @param {Record<string, string?>} changes */
export function hrefWith(changes) {
  const { view, rest, params } = currentPlace();
  return href([view, ...rest], { ...Object.fromEntries(params), ...changes });
}

/** @param {{ group?: string, version: string, plural: string }} resource @param {{ namespace?: string, name: string }} metadata */
export const hrefOf = ({ group, version, plural }, { namespace, name }) => href(["o", group || "core", version, plural, namespace || "-", name]);

/** The parameter `kind` of the view Objects. @param {{ group?: string, plural: string }} resource */
export const kindOf = ({ group, plural }) => `${plural}.${group || "core"}`;
