// The rig measures Trireme and etcd, one after the other, on the same slow links and disks. See README.md.
package main

import (
	"flag"
	"fmt"
	"log"
	"os"
	"slices"
	"strings"
	"text/tabwriter"
	"time"
)

// A profile has times in milliseconds.
type profile struct {
	rtt                [3]float64 // between the sites 1-2, 1-3 and 2-3; members 4 and 5 are at the sites 1 and 2
	jitter, loss, mbit float64
	sync, stall, every float64
}

var profiles = map[string]profile{
	"rack":    {rtt: [3]float64{0.3, 0.3, 0.3}, sync: 1},
	"zones":   {rtt: [3]float64{2, 2, 2}, sync: 3},
	"limit":   {rtt: [3]float64{60, 60, 60}, sync: 3},
	"regions": {rtt: [3]float64{30, 70, 90}, sync: 3},
	"home":    {rtt: [3]float64{5, 5, 5}, jitter: 5, loss: 1, mbit: 20, sync: 15, stall: 1000, every: 20000},
}

// Each part gets a new cluster.
var parts = map[string]func(*world){
	"speed": speed, "failover": failover, "snapshot": snapshot, "kube": kube, "outages": outages,
	"start": start, "faults": faults, "burst": burst, "grow": grow,
}

var (
	only     = flag.String("only", "speed,failover,snapshot,kube", "parts; there are also start, outages, faults, burst and grow")
	programs = flag.String("programs", "trireme,etcd", "columns; etcd-tuned has the timers that etcd's manual gives for the round trip")
	members  = flag.Int("members", 3, "3 or 5")
	rtt      = flag.Float64("rtt", -1, "all round trips, ms, in place of the profile's")
	syncTime = flag.Float64("sync", -1, "a sync, ms, in place of the profile's")
	loss     = flag.Float64("loss", -1, "percent each way, in place of the profile's")
	mbit     = flag.Float64("mbit", -1, "each member's uplink, in place of the profile's")
	cores    = flag.Float64("cpu", 0, "each member's quota of cores")
	span     = flag.Duration("span", 3*time.Second, "the length of a load; others are multiples")
	ownFault = flag.String("fault", "", "for the part faults: commands of world.sh in place of its list; member 1 leads")
	values   = flag.Int("values", 40, "for the part burst: how many values of 500 kB")
	parent   = flag.String("dir", "/dev/shm", "where data go; the part grow needs a real disk")
)

func main() {
	log.SetFlags(0)
	flag.Parse()
	if flag.NArg() == 0 {
		log.Fatal("usage: ./x rig [FLAGS] rack|zones|limit|regions|home...")
	}
	go destroyOnSignal()
	for _, name := range flag.Args() {
		p, begun, results := profileByFlags(name), time.Now(), &table{cells: map[[2]string]string{}}
		for part := range strings.SplitSeq(*only, ",") {
			if parts[part] == nil {
				log.Fatalf("no part %q", part)
			}
			for program := range strings.SplitSeq(*programs, ",") {
				if part != "kube" || program == "trireme" {
					runPart(part, program, p, results)
				}
			}
		}
		load, _ := os.ReadFile("/proc/loadavg")
		fmt.Printf("\n%s %+v, %d members; took %.0f s; load average %.4s\n", name, p, *members, time.Since(begun).Seconds(), load)
		results.print()
	}
	if hasFailed {
		log.Fatal("a part gave up on Trireme: see the tables")
	}
}

func profileByFlags(name string) profile {
	p, ok := profiles[name]
	if !ok {
		log.Fatalf("no profile %q", name)
	}
	for field, value := range map[*float64]float64{&p.rtt[0]: *rtt, &p.rtt[1]: *rtt, &p.rtt[2]: *rtt, &p.sync: *syncTime, &p.loss: *loss, &p.mbit: *mbit} {
		if value >= 0 {
			*field = value
		}
	}
	return p
}

func (p profile) between(a, b int) float64 {
	a, b = (a-1)%3, (b-1)%3
	if a == b {
		return min(0.3, p.rtt[0])
	}
	return p.rtt[a+b-1]
}

// quorum is the round trip from member 1 to the farthest member of its nearest majority.
func (p profile) quorum() float64 {
	var all []float64
	for member := 2; member <= *members; member++ {
		all = append(all, p.between(1, member))
	}
	slices.Sort(all)
	return all[*members/2-1]
}

type table struct {
	rows  []string
	cells map[[2]string]string
}

func (t *table) set(row, column, text string) {
	if !slices.Contains(t.rows, row) {
		t.rows = append(t.rows, row)
	}
	t.cells[[2]string{row, column}] = text
}

func (t *table) print() {
	out, columns := tabwriter.NewWriter(os.Stdout, 0, 0, 3, ' ', 0), strings.Split("floor,"+*programs, ",")
	fmt.Fprintln(out, "\t"+strings.Join(columns, "\t"))
	for _, row := range t.rows {
		fmt.Fprint(out, row)
		for _, column := range columns {
			fmt.Fprint(out, "\t", t.cells[[2]string{row, column}])
		}
		fmt.Fprintln(out)
	}
	out.Flush()
}
