// The cluster: members, terms, log and lag over time, failovers.

import { get } from "./api.js";
import { chart } from "./chart.js";
import { badge, bytes, card, clock, count, h, micros, series, span, table } from "./dom.js";

const WINDOW_MS = 5 * 60 * 1000, WINDOW_MIN_MS = 30 * 1000;
// The masters take a sample this often.
const PAUSE_MS = 1000;

// The cluster report without the members' histories.
export const clusterSource = ({ sources }, options = {}) =>
  sources.follow("cluster", ({ signal }) => get("/trireme/cluster", undefined, signal), options);

// The cluster report, with `samples` by member. Only new samples are asked for.
async function readWithSamples({ value: before, signal }) {
  const cluster = await get(`/trireme/cluster?historyAfterMs=${before?.newest ?? -1}`, undefined, signal);
  const samples = new Map(cluster.members.map(({ id, history }) => {
    const known = before?.samples.get(id) ?? [];
    const last = known.at(-1)?.atMs ?? -1;
    return [id, [...known, ...(history?.samples ?? []).filter((sample) => sample.atMs > last)].slice(-900)];
  }));
  // Behind this, everybody who answered has told everything.
  const ends = cluster.members.filter((m) => m.report).map((m) => samples.get(m.id).at(-1)?.atMs ?? 0);
  // A master of 0.6.0 reports no periods.
  return { periods: [], ...cluster, samples, newest: ends.length ? Math.min(...ends) : before?.newest };
}

const orDash = (number) => (number == null ? "–" : String(number));

function tiles(cluster, leader) {
  const reports = cluster.members.map((member) => member.report).filter(Boolean);
  const sum = (of) => reports.reduce((total, report) => total + of(report), 0);
  const lag = Math.max(0, ...cluster.members.map((member) => member.lag ?? 0));
  const tile = (value, text) => h("div", { class: "tile" }, h("b", {}, value), h("span", {}, text));
  return h("div", { class: "tiles", "data-key": "tiles" },
    tile(leader ? leader.name : "none", "leader"),
    tile(orDash(cluster.summary.term), "term"),
    tile(orDash(cluster.summary.commitIndex), "commit index"),
    tile(count(leader?.revision ?? Math.max(0, ...reports.map((report) => report.revision))), "revision"),
    tile(leader ? `${count(leader.recent.entriesPerS)}/s` : "–", "log entries"),
    tile(`${count(sum((report) => report.recent.requestsPerS))}/s`, "requests"),
    tile(micros(leader?.recent.commitP99Us), "commit, 99 %"),
    tile(leader ? count(lag) : "–", "entries of lag"),
    tile(count(sum((report) => report.watches)), "watches"),
    leader?.backups ? tile(lastBackup(leader.backups), "since the last backup") : null);
}

function lastBackup(backups) {
  const since = backups.lastS ? span(Date.now() / 1000 - backups.lastS) : "none yet";
  return backups.failing ? badge(since, "bad") : since;
}

function state(member) {
  switch (member.state) {
    case "silent": return badge(member.lacksData ? "has no data" : "does not answer", "bad");
    case "leader": return badge("leader", "accent");
    case "notReady": return badge("not ready", "warn");
    default: return member.report.leads ? badge("deposed", "warn") : badge(member.report.role, "good");
  }
}

function soonest(report) {
  const left = (report.certificates || []).map((certificate) => certificate.notAfter - Date.now() / 1000);
  return left.length ? Math.min(...left) : Infinity;
}

function members(cluster) {
  const of = (read) => (member) => (member.report ? read(member.report) : "–");
  const lagOf = (member) => (member.state === "leader" ? "" : orDash(member.lag));
  const columns = [
    { title: "Member", class: "name", cell: (m) => [h("span", { class: `key ${series(m.id)}` }), m.name] },
    { title: "State", cell: (m) => [state(m), m.voter ? "" : badge("learner")] },
    { title: "Term", class: "num", cell: of((r) => r.term) },
    { title: "Log", class: "num", cell: of((r) => r.lastIndex) },
    { title: "Committed", class: "num", cell: of((r) => r.committedIndex) },
    { title: "Applied", class: "num", cell: of((r) => r.appliedIndex) },
    { title: "Lag", class: "num", cell: lagOf },
    { title: "Snapshot", class: "num", cell: of((r) => r.snapshotIndex || "–") },
    { title: "fsync 50 / 99 %", class: "num", cell: of((r) => `${micros(r.recent.fsyncP50Us)} / ${micros(r.recent.fsyncP99Us)}`) },
    { title: "Requests", class: "num", cell: of((r) => `${count(r.recent.requestsPerS)}/s`) },
    { title: "Watches", class: "num", cell: of((r) => r.watches) },
    { title: "Memory", class: "num", cell: of((r) => bytes(r.process.residentBytes)) },
    { title: "CPU", class: "num", cell: of((r) => `${Math.round(r.recent.cpu * 100)} %`) },
    { title: "Up", class: "num", cell: of((r) => span(r.uptimeS)) },
    { title: "Certificates", class: "num", cell: of((r) => certificate(soonest(r))) },
    { title: "API", class: "quiet", cell: (m) => m.apiAddress },
  ];
  return card("Members", { class: "card flush", tabindex: "0" }, table(columns, cluster.members));
}

function certificate(left) {
  if (left === Infinity) return "–";
  if (left <= 0) return badge("expired", "bad");
  return left < 14 * 86400 ? badge(span(left), "warn") : span(left);
}

function charts(cluster) {
  const to = cluster.atMs;
  // A cluster that is young fills its charts all the same.
  const begun = Math.min(to - WINDOW_MIN_MS, ...[...cluster.samples.values()].flatMap((samples) => samples.slice(0, 1).map((sample) => sample.atMs)));
  const from = Math.max(to - WINDOW_MS, begun);
  const names = new Map(cluster.members.map((member) => [member.id, member.name]));
  const marks = cluster.periods.slice(1).map(({ fromMs, leader }) => ({ at: fromMs, text: `→ ${names.get(leader) || leader}` }));
  const line = (read) => cluster.members.map((member) => ({
    class: series(member.id),
    points: cluster.samples.get(member.id).map((sample) => [sample.atMs, read(sample)]),
  }));
  const lags = cluster.members.map((member) => ({
    class: series(member.id),
    points: [...cluster.samples.values()].flat()
      .filter((sample) => sample.lag[member.id] !== undefined)
      .map((sample) => [sample.atMs, sample.lag[member.id]]).sort((a, b) => a[0] - b[0]),
  }));
  const leading = [{ class: "s1", points: [...cluster.samples].flatMap(([id, samples]) =>
    samples.filter((sample) => sample.leader === id && sample.commitP99Us).map((sample) => [sample.atMs, sample.commitP99Us])).sort((a, b) => a[0] - b[0]) }];
  const legend = () => h("div", { class: "legend" }, cluster.members.map((member) => h("span", {}, h("span", { class: `key ${series(member.id)}` }), member.name)));
  const chartCard = (title, options, withLegend = true) => card(title, {},
    chart({ from, to, marks, label: title, ...options }), withLegend ? legend() : "");
  return h("div", { class: "grid", "data-key": "charts" },
    chartCard("Log: last entry applied", { lines: line((sample) => sample.appliedIndex), format: count, floor: "data" }),
    chartCard("Lag: entries that a follower lacks", { lines: lags, format: count }),
    chartCard("Commit at the leader, 99 %", { lines: leading, format: micros }, false),
    chartCard("Requests a second", { lines: line((sample) => sample.requestsPerS), format: count }));
}

function leaders(cluster) {
  const names = new Map(cluster.members.map((member) => [member.id, member.name]));
  const rows = cluster.periods.map((period, i) => ({ ...period, from: cluster.periods[i - 1]?.leader })).reverse().slice(0, 12);
  const name = (id) => names.get(id) || (id === undefined ? "" : `member ${id}`);
  const duration = (ms) => (ms < 10000 ? `${ms} ms` : span(ms / 1000));
  const columns = [
    { title: "Since", cell: (p) => [h("time", { datetime: new Date(p.fromMs).toISOString() }, clock(p.fromMs)), !p.isExact && " or earlier"] },
    { title: "Term", class: "num", cell: (p) => p.term },
    { title: "From", cell: (p) => name(p.from) },
    { title: "To", class: "name", cell: (p) => name(p.leader) },
    { title: "No quorum for", class: "num", cell: (p) => (p.outageMs === null ? "" : `${p.isExact ? "" : "at most "}${duration(p.outageMs)}`) },
  ];
  return card("Leaders, the latest first", { class: "card flush" },
    rows.length ? table(columns, rows) : h("p", { class: "empty" }, "No master that answers remembers one."));
}

// What `trireme cluster status` says of a cluster without a leader.
function diagnosis({ outage, members: all }) {
  const note = (member) => h("li", {}, `${member.name} ${outage.notes[member.id]}`);
  return h("div", { class: "note", id: "outage" },
    h("p", {}, h("b", {}, outage.lacksQuorum ? "No quorum" : "No leader"), `: ${outage.summary}.`),
    h("ul", {}, all.map(note)), h("p", {}, h("b", {}, "Next step"), `: ${outage.nextStep}`));
}

function manager(leader) {
  const now = leader?.manager;
  if (!now) return h("section", { class: "card" }, h("h2", {}, "Controllers"), h("p", { class: "quiet" }, "No manager runs."));
  const columns = [
    { title: "Controller", class: "name", cell: (q) => q.name },
    { title: "Waiting", class: "num", cell: (q) => q.ready },
    { title: "In flight", class: "num", cell: (q) => q.inFlight },
    { title: "Failing", class: "num", cell: (q) => (q.failing ? badge(String(q.failing), "warn") : "0") },
  ];
  const pods = `Scheduler: ${now.podsActive} to place, ${now.podsBackoff} backing off, ${now.podsUnschedulable} fit nowhere, ${now.bound} bound so far`;
  const busy = now.controllers.filter((q) => q.ready || q.inFlight || q.failing);
  const idle = now.controllers.filter((q) => !busy.includes(q)).map((q) => q.name);
  const idleControllers = h("details", { class: "folded" }, h("summary", {}, `${idle.length} idle controllers`), h("p", { class: "empty" }, idle.join(", ")));
  return h("section", { class: "card flush" }, h("h2", {}, `Controllers at ${leader.name}, epoch ${now.epoch}`),
    h("p", { class: "lead" }, h("span", { class: "empty" }, pods)), busy.length ? table(columns, busy) : "", idleControllers);
}

function health(source, leader) {
  if (source.error?.code === 403) return { text: "not allowed", tone: "bad" };
  if (source.error || source.isLate) return { text: `no answer for ${span((Date.now() - source.readAt) / 1000)}`, tone: "bad" };
  if (!source.isLoaded) return null;
  if (source.value.outage?.lacksQuorum) return { text: "no quorum", tone: "bad" };
  return leader && !source.value.outage ? { text: `${leader.name} leads`, tone: "good" } : { text: "no leader", tone: "bad" };
}

export function show(screen) {
  const source = screen.sources.follow("cluster with samples", readWithSamples, { pauseMs: PAUSE_MS });
  const cluster = source.value;
  const leader = cluster?.members.find((member) => member.id === cluster.summary.leader)?.report;
  const asked = cluster?.members.find((member) => member.id === cluster.asked)?.report;
  screen.health = health(source, leader);
  return [h("h1", {}, "Cluster"), cluster && [
    h("p", { class: "lead" }, `${cluster.summary.answering} of ${cluster.members.length} members answer.`, asked && ` Seen through ${asked.name}, version ${asked.version}.`),
    cluster.outage && diagnosis(cluster), tiles(cluster, leader), members(cluster), charts(cluster),
    h("div", { class: "grid", "data-key": "leaders" }, leaders(cluster), manager(leader))]];
}
