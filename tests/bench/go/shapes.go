package main

import (
	"cmp"
	"fmt"
	"log"
	"math"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"time"
)

// A shape is one row of the table. Its run prepares what it needs, and then calls measure once. It can be repeated.
type shape struct {
	name string
	run  func(*system) measurement
	// If it is set, Trireme is compared with itself doing this, in the second table.
	baseline func(*system) measurement
}

// The shapes of a group share a cluster of each system, and run in their order.
type group struct {
	name   string
	shapes func() []shape
	// Three by default.
	members int
	// Both systems serve Kubernetes' API.
	hasKubernetes bool
	// Trireme does, beside etcd: a store without it has no Transact.
	hasTransactions bool
	roundTrip       time.Duration
	// The other system is Trireme too, with a tenth of the data. The rows go into the second table.
	isGrowth bool
}

var groups = []group{
	{name: "small", shapes: smallShapes},
	{name: "large", shapes: largeShapes},
	{name: "five masters", shapes: fiveMasterShapes, members: 5},
	{name: "ranges", shapes: rangeShapes},
	{name: "history", shapes: historyShapes},
	{name: "million keys", shapes: millionKeyShapes},
	{name: "leases", shapes: leaseShapes},
	{name: "watches", shapes: watchShapes},
	{name: "libraries", shapes: libraryShapes, hasTransactions: true},
	{name: "backups", shapes: backupShapes},
	{name: "rest", shapes: restShapes, hasKubernetes: true},
	{name: "tenant", shapes: tenantShapes, hasKubernetes: true},
	{name: "tenfold", shapes: growthShapes, hasKubernetes: true, isGrowth: true},
	{name: "links of 2 ms", shapes: linkShapes, roundTrip: 2 * time.Millisecond},
	{name: "links of 30 ms", shapes: linkShapes, roundTrip: 30 * time.Millisecond},
}

// Columns of the tables of shapes.
const (
	cpuColumn   = "CPU, µs"
	ratioColumn = "CPU ratio"
)

// No fill takes nearly as long.
const hangLimit = 15 * time.Minute

// shapeDuration is the length of a loop. By default, all rows together then take less than 20 minutes on two cores.
func shapeDuration() time.Duration { return cmp.Or(*duration, 500*time.Millisecond) }

// sized applies -size to a number of items.
func sized(count int) int { return max(1, int(float64(count)**size)) }

// sizedKeys is a whole number of transactions.
func sizedKeys(count int) int { return sized(count/keysPerTxn) * keysPerTxn }

var serial atomic.Int64

// unique returns a number that it has not returned before.
func unique() int { return int(serial.Add(1)) }

func newPrefix() string { return key("/new/", unique()) + "/" }

// once makes a fixture: it is built for a system when the first row asks for it.
func once[T any](build func(*system) T) func(*system) T {
	built := map[*system]T{}
	return func(s *system) T {
		if _, isBuilt := built[s]; !isBuilt {
			built[s] = build(s)
		}
		return built[s]
	}
}

// prepared ends the program if a load that only prepares a row has failed.
func prepared(l load) { check(cmp.Or(l.failures...)) }

// timed is a closed loop of the usual length.
func timed(workers int, operation task) load {
	return busyLoop(workers, shapeDuration(), operation)
}

// busy is a shape of clients that each begin an operation when their last has ended. Its name ends with their number.
func busy(name string, clients int, prepare func(*system) task) shape {
	return busyUpTo(name, clients, unlimited, prepare)
}

// busyUpTo also limits the operations, so that a long run does not fill a store.
func busyUpTo(name string, clients, most int, prepare func(*system) task) shape {
	return shape{name: fmt.Sprintf("%s x%d", name, clients), run: func(s *system) measurement {
		operation := prepare(s)
		return s.measure(func() load { return closedLoop(clients, most, shapeDuration(), operation) })
	}}
}

// perItem counts each operation of a shape as so many items.
func (sh shape) perItem(items int) shape {
	return shape{name: sh.name, run: func(s *system) measurement {
		m := sh.run(s)
		m.load = m.times(items)
		return m
	}}
}

// atRandom is a shape of independent clients.
func atRandom(name string, perSecond float64, prepare func(*system) task) shape {
	return shape{name: fmt.Sprintf("%s, %g a second at random", name, perSecond), run: func(s *system) measurement {
		operation := prepare(s)
		return s.measure(func() load { return randomLoop(perSecond, shapeDuration(), operation) })
	}}
}

// A ranking is the results of the shapes.
type ranking struct {
	besidePeer, besideItself *table
	// For the rows that have failures.
	remarks []string
}

// shapes alternates the two systems in each row, so that a change of the machine's speed affects both alike.
func shapes() {
	wanted := must(regexp.Compile(*rows))
	results := ranking{besidePeer: newTable("Work"), besideItself: newTable("Work, beside Trireme itself")}
	hasRows := false
	for _, g := range groups {
		var selected []shape
		for _, sh := range g.shapes() {
			if sh.name = g.name + ": " + sh.name; wanted.MatchString(sh.name) {
				selected = append(selected, sh)
				hasRows = true
			}
		}
		if *list {
			for _, sh := range selected {
				fmt.Println(sh.name)
			}
		} else if selected != nil {
			results.runGroup(g, selected)
		}
	}
	if !hasRows {
		log.Fatalf("no row matches %q; -list prints their names", *rows)
	}
	results.print()
}

func (r *ranking) runGroup(g group, selected []shape) {
	begun := time.Now()
	systems := startSystems(g)
	for _, sh := range selected {
		results := r.besidePeer
		if g.isGrowth || sh.baseline != nil {
			results = r.besideItself
		}
		watchdog := time.AfterFunc(hangLimit+time.Duration(2**runs)*shapeDuration(), func() { log.Fatalf("%s hangs", sh.name) })
		r.runShape(results, sh, systems)
		watchdog.Stop()
	}
	stopSystems(systems)
	log.Printf("%s took %.0f s", g.name, time.Since(begun).Seconds())
}

// A side is one of the two things that a row compares.
type side struct {
	name   string
	system *system
	run    func(*system) measurement
	runs   []measurement
}

func (r *ranking) runShape(results *table, sh shape, systems []*system) {
	sides := []*side{{name: systems[0].name, system: systems[0], run: sh.run}}
	if sh.baseline != nil {
		sides = append(sides, &side{name: "baseline", system: systems[0], run: sh.baseline})
	} else if len(systems) > 1 {
		sides = append(sides, &side{name: systems[1].name, system: systems[1], run: sh.run})
	}

	for range *runs {
		for _, each := range sides {
			each.system.findLeader()
			m := each.run(each.system)
			log.Printf("%s: %s: %s", sh.name, each.name, m)
			each.runs = append(each.runs, m)
		}
	}
	for _, each := range sides {
		r.reportFailures(sh.name, each)
		if *runs > 1 {
			log.Printf("%s: %s: MEDIANS: %s", sh.name, each.name, summarize(each.runs...))
		}
	}

	add := func(column string, value float64) {
		// A run without operations or without latencies leaves its cells empty.
		if value > 0 && !math.IsInf(value, 0) {
			results.addQuietly(sh.name, column, value)
		}
	}
	for run, own := range sides[0].runs {
		add(cpuColumn, own.cpuMicroseconds())
		if len(sides) > 1 {
			other := sides[1].runs[run]
			add(ratioColumn, other.cpuMicroseconds()/own.cpuMicroseconds())
			add("Rate", own.rate()/other.rate())
			// A read of ten times the data has another latency, however well it scales.
			if results == r.besidePeer {
				add("Median", other.p50()/own.p50())
				add("p99", other.p99()/own.p99())
			}
		}
	}
}

// reportFailures fails the command for those of this build.
func (r *ranking) reportFailures(row string, s *side) {
	var failures []error
	for _, m := range s.runs {
		failures = append(failures, m.failures...)
	}
	if failures == nil {
		return
	}
	remark := fmt.Sprintf("%s: %d operations of %s failed, the first with: %.300v", row, len(failures), s.name, failures[0])
	r.remarks = append(r.remarks, remark)
	if s.system.isThisBuild() {
		expect(false, "%s", remark)
	} else {
		log.Print(remark)
	}
}

func (r *ranking) print() {
	for _, results := range []*table{r.besidePeer, r.besideItself} {
		if results.rows == nil {
			continue
		}
		results.hidesRanges = true
		results.sortBy(ratioColumn)
		fmt.Println(results)
		if results == r.besidePeer {
			printSummary(results)
		} else {
			fmt.Println("The ratio is the cost of the other way, divided by this row's.")
			fmt.Println("A tenfold row's other way is the same work on a tenth of the data: below 1 is worse than linear.")
		}
	}
	for _, remark := range r.remarks {
		fmt.Println("FAILED:", remark)
	}
}

func printSummary(results *table) {
	compared := slices.DeleteFunc(slices.Clone(results.rows), func(row string) bool { return math.IsNaN(results.median(row, ratioColumn)) })
	if len(compared) == 0 {
		return
	}
	ratio := func(row string) string { return rounded(results.median(row, ratioColumn)) }
	fmt.Printf("The median CPU ratio of %d rows is %s. The worst is %s, for \"%s\".\n",
		len(compared), ratio(compared[len(compared)/2]), ratio(compared[0]), compared[0])
	fmt.Println("Above 1, Trireme is better in each ratio. xN is the number of clients. CPU is all servers' time for one operation.")
	hasDriver := func(row string) bool { return strings.Contains(row, "Python") || strings.Contains(row, "Rust") }
	if *earlier == "" && slices.ContainsFunc(compared, hasDriver) {
		fmt.Println("In the rows of Python and Rust, etcd's Go client does the same work, with several clients at the same rate.")
		fmt.Println("Only their CPU ratio compares the servers alone.")
	}
	fmt.Println()
}
