// The one way in which views get data: sources that read again and again, and know when they are out of date.
//
// No request stays open for long, because the browser has few connections. A small list is read whole each time. A large one
// is read in pages, and then kept current by short watches.

import { get, getText } from "./api.js";

// Between two readings. A slow reading adds its own time, up to the maximum, which is also the pause after a refusal.
const PAUSE_MS = 1000, PAUSE_MAX_MS = 5000;
// A master takes up to 1.5 s to report a silent member. An answer that takes much longer is late.
const LATE_MS = 4000;
// Rows in a page, as kubectl asks for.
const PAGE = 500;
// A large list is read again for the ages in its cells: after this time, and so that reading takes a twentieth of the time at most.
const RELIST_MS = 30000, RELIST_FACTOR = 20;
// An aggregated API may have no Tables.
export const TABLE = "application/json;as=Table;v=v1;g=meta.k8s.io, application/json";

/**
 * @typedef {object} Options
 * @property {number} [pauseMs] A fixed pause after a success; Infinity to read once.
 * @property {(error: Error) => boolean} [expects] Whether the view explains an error itself.
 * @property {boolean} [isOptional] The screen is complete without this source.
 *
 * @typedef {{ cells: unknown[], object: { metadata: object }, changedAt?: number }} Row
 * @typedef {{ columns: { name: string, priority?: number }[], rows: Row[] }} List
 */

class Source {
  /** What was read last, or the part of a list that has arrived. */
  value;
  /** The failure of the last reading. @type {Error | null} */
  error = null;
  /** Whether any reading has succeeded. */
  isLoaded = false;
  readAt = Date.now();
  #stop = new AbortController();
  #waitingSince = null;
  #wake = () => {};
  #isWanted = false;

  /** @param {(source: Source) => Promise<unknown>} read @param {Options} options @param {() => void} changed */
  constructor(read, options, changed) {
    Object.assign(this, { options, changed, signal: this.#stop.signal });
    this.#run(read);
  }

  get isLate() { return this.#waitingSince !== null && Date.now() - this.#waitingSince > LATE_MS; }

  /** Whether `value` is all there is, as of now. Only then may a view say that there is nothing. */
  get isCurrent() { return this.isLoaded && !this.error && !this.isLate; }

  /** Reports that a part of a long reading has arrived. */
  progress() {
    this.#waitingSince = Date.now();
    this.changed();
  }

  /** Reads again without a pause. */
  refresh() {
    this.#isWanted = true;
    this.#wake();
  }

  stop() {
    this.#stop.abort();
    this.#wake();
  }

  async #run(read) {
    while (!this.signal.aborted) {
      const begun = Date.now();
      this.#waitingSince = begun;
      this.#isWanted = false;
      let pauseMs;
      try {
        this.value = await read(this);
        Object.assign(this, { error: null, isLoaded: true, readAt: Date.now() });
        pauseMs = this.options.pauseMs ?? Math.min(PAUSE_MS + Date.now() - begun, PAUSE_MAX_MS);
      } catch (error) {
        pauseMs = error.code === 403 ? PAUSE_MAX_MS : this.error ? 2 * PAUSE_MS : PAUSE_MS;
        this.error = error;
      }
      this.#waitingSince = null;
      if (this.signal.aborted) return;
      this.changed();
      if (this.#isWanted) continue;
      await new Promise((wake) => {
        this.#wake = wake;
        if (pauseMs < Infinity) setTimeout(wake, pauseMs);
      });
    }
  }
}

/** An answer to `TABLE` as a Table. @returns {List} */
export function asList(answer) {
  if (answer.kind === "Table") return { columns: answer.columnDefinitions ?? [], rows: answer.rows ?? [] };
  return { columns: [{ name: "Name" }], rows: (answer.items ?? [answer]).map((object) => ({ cells: [object.metadata.name], object })) };
}

/** @param {Row} row */
const nameOf = ({ object: { metadata } }) => `${metadata.namespace ?? ""}/${metadata.name}`;
/** Objects of an aggregated API may have no UID. @param {Row} row */
export const keyOf = (row) => row.object.metadata.uid ?? nameOf(row);

class ListReader {
  #columns = [];
  /** @type {Map<string, Row>} */
  #rows = new Map();
  #revision = "";
  #relistAt = 0;
  #mayWatch = true;

  /** @param {string} path @param {Record<string, string>} query */
  constructor(path, query) {
    this.url = (more) => `${path}?${new URLSearchParams({ ...query, pretty: "false", ...more })}`;
  }

  /** @param {Source} source @returns {Promise<List>} */
  async read(source) {
    const isCaughtUp = this.#mayWatch && Date.now() < this.#relistAt && await this.#catchUp(source);
    if (!isCaughtUp) await this.#list(source);
    return { columns: this.#columns, rows: [...this.#rows.values()].sort((a, b) => (a.name < b.name ? -1 : 1)) };
  }

  #put(rows, row, source) {
    const { metadata } = row.object;
    const known = this.#rows.get(keyOf(row));
    const hasChanged = source.isLoaded && known?.object.metadata.resourceVersion !== metadata.resourceVersion;
    delete metadata.managedFields;
    rows.set(keyOf(row), { ...row, name: nameOf(row), changedAt: hasChanged ? Date.now() : known?.changedAt });
  }

  async #list(source) {
    const begun = Date.now(), rows = new Map();
    let page = { metadata: {} }, pages = 0;
    this.#relistAt = 0;
    do {
      page = await get(this.url({ limit: PAGE, continue: page.metadata.continue ?? "" }), TABLE, source.signal);
      const list = asList(page);
      pages++;
      if (list.columns.length) this.#columns = list.columns;
      for (const row of list.rows) this.#put(rows, row, source);
      if (!source.isLoaded) source.value = { columns: this.#columns, rows: [...rows.values()] };
      source.progress();
    } while (page.metadata?.continue);
    this.#rows = rows;
    this.#revision = page.metadata?.resourceVersion;
    if (pages > 1 && this.#revision) this.#relistAt = Date.now() + Math.max(RELIST_MS, RELIST_FACTOR * (Date.now() - begun));
  }

  // Applies the changes since the last reading. Returns false if only a new list can tell them.
  async #catchUp(source) {
    const watch = { watch: "true", resourceVersion: this.#revision, allowWatchBookmarks: "true", timeoutSeconds: 1 };
    let lines;
    try {
      lines = (await getText(this.url(watch), TABLE, source.signal)).split("\n").filter(Boolean);
    } catch (error) {
      this.#mayWatch = ![403, 405].includes(error.code);
      return false;
    }
    for (const { type, object } of lines.map((line) => JSON.parse(line))) {
      if (type === "ERROR") return false;
      this.#revision = object.metadata?.resourceVersion || this.#revision;
      for (const row of type === "BOOKMARK" ? [] : asList(object).rows) {
        if (type === "DELETED") this.#rows.delete(keyOf(row));
        else this.#put(this.#rows, row, source);
      }
    }
    return true;
  }
}

/** The sources of a screen. A view asks for them each time that it draws; those that it no longer asks for are stopped. */
export class Sources {
  /** @type {Map<string, Source>} */
  #all = new Map();
  #used = new Set();

  /** @param {() => void} changed */
  constructor(changed) { this.changed = changed; }

  /**
   * The source with this key. `read` counts only when it is new.
   * @param {string} key @param {(source: Source) => Promise<unknown>} read @param {Options} [options]
   */
  follow(key, read, options = {}) {
    if (!this.#all.has(key)) this.#all.set(key, new Source(read, options, this.changed));
    const source = this.#all.get(key);
    // The next screen may want the same data on other terms.
    if (source.options.pauseMs !== options.pauseMs) source.refresh();
    source.options = options;
    this.#used.add(key);
    return source;
  }

  /** A source of a `List`. @param {string} path @param {Record<string, string>} [query] @param {Options} [options] */
  list(path, query = {}, options = {}) {
    const reader = new ListReader(path, query);
    return this.follow(reader.url(), (source) => reader.read(source), options);
  }

  stopUnused() {
    for (const [key, source] of this.#all) {
      if (this.#used.has(key)) continue;
      source.stop();
      this.#all.delete(key);
    }
    this.#used.clear();
  }

  get #required() { return [...this.#all.values()].filter((source) => !source.options.isOptional); }

  /** Whether every source has an answer or an error. */
  get isSettled() { return this.#required.every((source) => source.isLoaded || source.error); }

  /** The sources that are late, or whose error no view explains. */
  get troubled() {
    return this.#required.filter((source) => source.isLate || (source.error && !source.options.expects?.(source.error)));
  }
}
