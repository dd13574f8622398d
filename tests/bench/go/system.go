package main

import (
	"cmp"
	"errors"
	"fmt"
	"log"
	"maps"
	"slices"
	"time"

	"golang.org/x/sys/unix"
	v1 "trireme/client/triremev1"
)

// A system is a cluster whose shapes are measured, with its clients and its meter.
type system struct {
	*cluster
	name      string
	isTrireme bool
	// The factor of the data in a group of growth.
	growth int
	// An index of members.
	leaderIndex int
	// By member, and then again for each further connection.
	stores []*storeClient
	admins []*client
	// They close further clients before the servers stop.
	cleanups []func()
	// The share of a core that the servers take without a load.
	idleCores float64
	// All that run at the same time, this one included.
	running []*system
}

// startSystems starts this build and, unless it runs alone, the system that it is compared with.
func startSystems(g group) []*system {
	own := &system{cluster: newCluster(0), name: ours, isTrireme: true, growth: 10}
	own.roundTrip = g.roundTrip
	other := &system{cluster: own.neighbor(), name: etcd, growth: 1}
	switch {
	case g.isGrowth:
		other.name = "a tenth"
		other.isTrireme = true
	case *earlier != "":
		other.name = "earlier"
		other.isTrireme = true
		other.binary = *earlier
	case g.hasKubernetes:
		other.name = kubernetes
	}
	systems := []*system{own, other}
	if *alone && !g.isGrowth {
		systems = systems[:1]
	}

	inParallel(len(systems), len(systems), func(index int) {
		s := systems[index]
		s.running = systems
		s.start(g)
		s.measureIdle()
	})
	return systems
}

func stopSystems(systems []*system) {
	for _, s := range systems {
		for _, cleanup := range slices.Backward(s.cleanups) {
			cleanup()
		}
	}
	for _, neighbor := range systems[1:] {
		neighbor.stop()
	}
	systems[0].destroy()
}

// start gives Kubernetes its cheapest setup: one kube-apiserver at etcd's leader, and no controllers or scheduler that watch.
func (s *system) start(g group) {
	members := cmp.Or(g.members, 3)
	isFullTrireme := s.isTrireme && (g.hasKubernetes || g.hasTransactions)
	switch {
	case isFullTrireme:
		s.startTrireme(members)
	case s.isTrireme:
		s.startTrireme(members, "--store-only")
	case g.hasKubernetes:
		s.startKubernetes(1)
	default:
		s.startEtcd(members)
	}
	for n := range members * connectionsPerMember {
		store := dialStore(storeAddress(s.first + n%members))
		s.stores = append(s.stores, store)
		s.cleanups = append(s.cleanups, store.close)
		if g.hasKubernetes {
			s.admins = append(s.admins, adminClient(apiAddress(s.first+n%s.apis)))
			s.admins[n].awaitPath("/api/v1/namespaces/default")
		}
	}
	s.findLeader()
	if isFullTrireme && s.isThisBuild() {
		// A new cluster takes them once its masters have agreed on their feature level.
		for _, c := range connectLibraries(s, members) {
			await("transactions", func() error { return transact(c, &v1.TransactRequest{}) })
		}
	}
}

// measureIdle takes the quietest of several spells. What remains of the start would otherwise be subtracted from every row.
func (s *system) measureIdle() {
	awaitQuiet(s)
	var spells [6]float64
	for index := range spells {
		spells[index] = coresDuring(shapeDuration()/2, s)
	}
	s.idleCores = slices.Min(spells[:])
	log.Printf("%s takes %.1f %% of a core when idle", s.name, 100*s.idleCores)
}

func (s *system) isThisBuild() bool { return s.isTrireme && s.name != "earlier" }

// findLeader also waits until all connections to the store are open.
func (s *system) findLeader() {
	s.leaderIndex = s.leader()
	for _, store := range s.stores {
		await("a connection", func() error { return errorOf(store.revision()) })
	}
}

// connection spreads workers over the connections. Worker 0 is at the leader, and worker 1 at a follower.
func (s *system) connection(worker int) int { return (s.leaderIndex + worker) % len(s.stores) }

// member is the number of a worker's member.
func (s *system) member(worker int) int { return s.first + s.connection(worker)%len(s.members) }

func (s *system) store(worker int) *storeClient { return s.stores[s.connection(worker)] }
func (s *system) admin(worker int) *client      { return s.admins[s.connection(worker)] }

// coresDuring watches the servers for a time, and returns the share of a core that they took beyond their idle one.
func coresDuring(length time.Duration, systems ...*system) (cores float64) {
	used := func() (seconds float64) {
		for _, s := range systems {
			seconds += s.sum((*process).cpuSeconds)
		}
		return seconds
	}
	begun := time.Now()
	before := used()
	time.Sleep(length)
	cores = (used() - before) / time.Since(begun).Seconds()
	for _, s := range systems {
		cores -= s.idleCores
	}
	return cores
}

// awaitQuiet waits until servers have finished their flushes, compactions and collections, but for at most five loops' length.
func awaitQuiet(systems ...*system) {
	// A heartbeat that falls into one short window stays below this.
	const quietCores = 0.1
	const windowsPerLoop = 15
	for range 5 * windowsPerLoop {
		if coresDuring(shapeDuration()/windowsPerLoop, systems...) < quietCores {
			return
		}
	}
}

// A measurement is a load, and what it has cost.
type measurement struct {
	load
	// Of all servers and the commands that ran; of the store's leader; of this program.
	cpuSeconds, leaderSeconds, clientSeconds float64
	// Of all servers, by role and name.
	threads   map[string]thread
	roundTrip time.Duration
}

// A reading is what a process has used so far.
type reading struct {
	cpuSeconds float64
	threads    map[string]thread
}

// measure counts what the servers do during the work and right after it, without what they would do anyway.
func (s *system) measure(work func() load) measurement {
	awaitQuiet(s.running...)
	before := map[*process]reading{}
	for _, p := range s.processes() {
		before[p] = reading{p.cpuSeconds(), p.threads()}
	}
	commandsBefore := rusageSeconds(unix.RUSAGE_CHILDREN)
	clientBefore := rusageSeconds(unix.RUSAGE_SELF)

	begun := time.Now()
	m := measurement{load: work(), threads: map[string]thread{}, roundTrip: s.roundTrip}
	m.seconds = cmp.Or(m.seconds, time.Since(begun).Seconds())
	m.clientSeconds = rusageSeconds(unix.RUSAGE_SELF) - clientBefore
	if m.operations == 0 && m.failures == nil {
		m.load = m.failedBy(errors.New("the work had no operation"))
	}
	awaitQuiet(s)

	idleSeconds := s.idleCores * time.Since(begun).Seconds()
	for _, p := range s.processes() {
		used := p.cpuSeconds() - before[p].cpuSeconds
		m.cpuSeconds += used
		role := "others"
		if p == s.members[s.leaderIndex] {
			role = "leader"
			m.leaderSeconds = used
		}
		if *threads && s.isTrireme {
			m.addThreads(role, before[p].threads, p.threads())
		}
	}
	// The idle share is an estimate, which may exceed all that a very small load took.
	m.cpuSeconds = max(m.cpuSeconds-idleSeconds, m.cpuSeconds/10)
	m.cpuSeconds += rusageSeconds(unix.RUSAGE_CHILDREN) - commandsBefore
	return m
}

func (m *measurement) addThreads(role string, before, after map[string]thread) {
	for id, now := range after {
		name := role + " " + now.name
		sum := m.threads[name]
		sum.cpuSeconds += now.cpuSeconds - before[id].cpuSeconds
		sum.switches += now.switches - before[id].switches
		m.threads[name] = sum
	}
}

func (m measurement) microsecondsEach(seconds float64) float64 {
	return seconds * 1e6 / float64(m.operations)
}
func (m measurement) cpuMicroseconds() float64 { return m.microsecondsEach(m.cpuSeconds) }

func (m measurement) String() string {
	if m.operations == 0 {
		return fmt.Sprintf("all %d FAILED", len(m.failures))
	}
	text := fmt.Sprintf("%d in %.2f s, %s (leader %s, client %s)", m.operations, m.seconds, summarize(m),
		rounded(m.microsecondsEach(m.leaderSeconds)), rounded(m.microsecondsEach(m.clientSeconds)))
	if m.failures != nil {
		text += fmt.Sprintf(", %d FAILED", len(m.failures))
	}
	var switches float64
	for _, name := range slices.Sorted(maps.Keys(m.threads)) {
		t := m.threads[name]
		switches += t.switches
		if t.cpuSeconds > m.cpuSeconds/100 {
			text += fmt.Sprintf("\n    %-24s %9.1f µs %8.2f switches", name, m.microsecondsEach(t.cpuSeconds), t.switches/float64(m.operations))
		}
	}
	if switches > 0 {
		text += fmt.Sprintf("\n    %-37s %8.2f switches", "all threads", switches/float64(m.operations))
	}
	return text
}

// summarize gives the medians of runs.
func summarize(runs ...measurement) string {
	median := func(figure func(measurement) float64) float64 {
		var values []float64
		for _, m := range runs {
			values = append(values, figure(m))
		}
		return quantile(values, 0.5)
	}
	text := rounded(median(measurement.rate)) + " a second"
	if p50 := median(measurement.p50); p50 > 0 {
		text += fmt.Sprintf(", median %.2f ms, p99 %.2f ms", p50, median(measurement.p99))
		if roundTrip := runs[0].roundTrip; roundTrip > 0 {
			text += fmt.Sprintf(", median %.2f round trips", p50/(roundTrip.Seconds()*1e3))
		}
	}
	return text + ", CPU " + rounded(median(measurement.cpuMicroseconds)) + " µs"
}
