// Elements, how a screen is brought up to date, and how numbers and times are written.

// The handlers that views may set. They are properties, so that `patch` can copy them.
const HANDLERS = ["onclick", "onchange", "ontoggle"];

export function h(tag, attributes = {}, ...children) {
  const element = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) {
    if (value === undefined || value === null || value === false) continue;
    if (HANDLERS.includes(name)) element[name] = value;
    else element.setAttribute(name, value === true ? "" : value);
  }
  element.append(...children.flat(Infinity).filter((child) => child !== null && child !== undefined && child !== false));
  return element;
}

export function svg(tag, attributes = {}, ...children) {
  const element = document.createElementNS("http://www.w3.org/2000/svg", tag);
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, value);
  element.append(...children);
  return element;
}

const keyOf = (node) => `${node.nodeName} ${node.dataset?.key ?? node.id ?? ""}`;

// Makes the children of `parent` equal to `wanted`. A node with the same tag and `data-key` or id is kept, and with it the focus,
// the selection and the scroll position.
export function patch(parent, wanted) {
  const unused = Map.groupBy([...parent.childNodes].reverse(), keyOf);
  const pairs = wanted.map((next) => [unused.get(keyOf(next))?.pop(), next]);
  for (const node of [...unused.values()].flat()) node.remove();
  let cursor = parent.firstChild;
  for (const [kept, next] of pairs) {
    if (kept && kept === cursor) cursor = cursor.nextSibling;
    else parent.insertBefore(kept ?? next, cursor);
    if (kept) update(kept, next);
  }
}

function update(node, next) {
  if (node instanceof Text) {
    if (node.data !== next.data) node.data = next.data;
    return;
  }
  const { value, checked } = next;
  const isBeingTyped = node === document.activeElement && node.matches("input") && node.getAttribute("value") === next.getAttribute("value");
  for (const name of node.getAttributeNames()) {
    if (!next.hasAttribute(name) && name !== "open") node.removeAttribute(name);
  }
  for (const { name, value: text } of next.attributes) {
    if (node.getAttribute(name) !== text) node.setAttribute(name, text);
  }
  for (const name of HANDLERS) node[name] = next[name];
  patch(node, [...next.childNodes]);
  if (node.type === "checkbox") node.checked = checked;
  else if (node.matches("input, select") && !isBeingTyped && node.value !== value) node.value = value;
}

// A card is known by its title, unless it has a key.
export const card = (title, attributes, ...children) =>
  h("section", { class: "card", "data-key": title, ...attributes }, title && h("h2", {}, title), ...children);

// A checkbox whose state is a parameter of the address.
export const checkbox = (name, isChecked, text) => h("label", {}, h("input", { type: "checkbox", id: name, name, checked: isChecked }), ` ${text}`);

// What stands in place of rows. `none` is said only if that is known.
export const emptyNote = (isCurrent, none) => h("p", { class: "empty" }, isCurrent ? none : "Not known yet.");

export const badge = (text, tone = "") => h("span", { class: `badge ${tone}` }, text);
export const series = (id) => `s${((id - 1) % 7) + 1}`;

export function count(value) {
  if (value >= 1e6) return `${(value / 1e6).toFixed(value >= 1e7 ? 0 : 1)} M`;
  if (value >= 1e4) return `${(value / 1e3).toFixed(0)} k`;
  return value >= 100 || Number.isInteger(value) ? Math.round(value).toString() : value.toFixed(1);
}

export function micros(us) {
  if (!us) return "–";
  if (us >= 1e6) return `${(us / 1e6).toFixed(1)} s`;
  return us >= 1000 ? `${(us / 1000).toFixed(us >= 1e4 ? 0 : 1)} ms` : `${us} µs`;
}

export const bytes = (b) => (b >= 1 << 30 ? `${(b / (1 << 30)).toFixed(1)} GiB` : `${Math.round(b / (1 << 20))} MiB`);

export function span(seconds) {
  const s = Math.max(0, Math.round(seconds));
  if (s < 120) return `${s} s`;
  if (s < 7200) return `${Math.floor(s / 60)} min`;
  return s < 172800 ? `${Math.floor(s / 3600)} h` : `${Math.floor(s / 86400)} d`;
}

export const age = (time) => (time ? span((Date.now() - Date.parse(time)) / 1000) : "–");
export const clock = (ms) => new Date(ms).toLocaleTimeString([], { hour12: false });

// A table whose rows can be walked with j and k and opened with Enter. `attributesOf` gives a row its `data-key` and `data-href`.
export function table(columns, rows, attributesOf = () => ({})) {
  return h("table", {},
    h("thead", {}, h("tr", {}, columns.map((column) => h("th", { class: column.class, scope: "col" }, column.title)))),
    h("tbody", {}, rows.map((row) => {
      const attributes = attributesOf(row);
      return h("tr", { tabindex: attributes["data-href"] && "0", ...attributes }, columns.map((column) => h("td", { class: column.class }, column.cell(row))));
    })));
}

// The name in a row, which can be opened in another tab. The row itself takes the focus.
export const rowLink = (href, text) => h("a", { href, tabindex: "-1" }, text);
