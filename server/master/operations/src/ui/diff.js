// The difference between two versions of an object, field by field, much as `trireme history` prints it.

// Texts whose differing parts have more lines are shown as replaced: comparing costs the square.
const MOST_LINES = 1000;
// What the server keeps for itself, and kubectl's copy of the whole object.
const BOOKKEEPING = /^metadata\.(managedFields|resourceVersion|generation|annotations\.kubectl\.kubernetes\.io\/last-applied-configuration)$/;
// The fields of a Secret that `is_confidential` in api/kinds/src/core/secret.rs names.
const CONFIDENTIAL = /^(?!(apiVersion|kind|type|immutable)$|metadata\.(?!annotations))/;

/** @typedef {["-" | "+" | " ", string]} Line */

/** The lines in which two texts differ, by their longest common subsequence. @param {string[]} old @param {string[]} next @returns {Line[]} */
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
      if (a[i] === b[j]) { i++; j++; } else if (common[i + 1][j] >= common[i][j + 1]) middle.push(["-", a[i++]]);
      else middle.push(["+", b[j++]]);
    }
  }
  return [middle, signed("-", a.slice(i)), signed("+", b.slice(j))].flat();
}

/** The parts of a map, or of a list whose items have names of their own, by the next step of their path. @returns {Map<string, unknown>?} */
function partsOf(value) {
  if (value === undefined) return new Map();
  if (value === null || typeof value !== "object") return null;
  if (!Array.isArray(value)) return new Map(Object.entries(value).map(([name, part]) => [`.${name}`, part]));
  const named = new Map(value.filter((item) => typeof item?.name === "string").map((item) => [`[${item.name}]`, item]));
  return named.size === value.length ? named : null;
}

/** Yields the path and both values of each field that differs. @param {string} path */
function* changedFields(path, old, next) {
  if (BOOKKEEPING.test(path) || JSON.stringify(old) === JSON.stringify(next)) return;
  const before = partsOf(old), after = partsOf(next);
  const steps = before && after ? new Set([...before.keys(), ...after.keys()]) : new Set();
  const isReordered = Array.isArray(old) && steps.size === old.length && steps.size === next?.length && String([...steps]) !== String([...after.keys()]);
  if (!steps.size || isReordered) return yield [path, old, next];
  for (const step of steps) yield* changedFields(path ? path + step : step.slice(1), before.get(step), after.get(step));
}

/** @param {object} old @param {object} next @param {{ isSecret: boolean, withStatus: boolean }} options @returns {Line[]} */
export function diff(old, next, { isSecret, withStatus }) {
  const shown = (version) => (withStatus ? version : { ...version, status: undefined });
  return [...changedFields("", shown(old), shown(next))].flatMap(([path, before, after]) => {
    const sides = [["-", before], ["+", after]].filter(([, value]) => value !== undefined);
    if (isSecret && CONFIDENTIAL.test(path)) return sides.map(([sign]) => [sign, `${path}: (hidden)`]);
    const isText = sides.every(([, value]) => typeof value === "string") && sides.some(([, value]) => value.includes("\n"));
    const isList = Array.isArray(before) && Array.isArray(after);
    if (!isText && !isList) return sides.map(([sign, value]) => [sign, `${path}: ${JSON.stringify(value)}`]);
    const linesOf = (value) => (isList ? value.map((item) => JSON.stringify(item)) : value?.split("\n") ?? []);
    return [[" ", `${path}:`], ...compare(linesOf(before), linesOf(after)).map(([sign, line]) => [sign, `  ${line}`])];
  }).slice(0, 2 * MOST_LINES);
}
