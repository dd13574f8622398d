package main

import (
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"log"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"
)

const (
	// One every six seconds in two hours. The longest sawtooth, that of the log, takes less than a third of them.
	churnRounds = 1200
	soakNodes   = 2
)

// A gauge is flat if its peak in the last third of the soak exceeds that in the middle third by at most its tolerance.
// Peaks are compared because RocksDB's flushes and compactions make a sawtooth.
type gauge struct {
	name      string
	tolerance float64
	interval  time.Duration
	peak      func(readings []float64) float64
	read      func(c *cluster, member int) float64
}

// A tolerance is a few of the steps in which its gauge moves: memtables, tables, or the series of one CRD.
var gauges = []gauge{
	// Without the code, which the kernel loads and evicts as it likes. A tooth is higher than the tolerance, and its
	// top is brief: rare readings would hit it by chance.
	{"heap and stacks, MiB", 4, time.Second / 4, highest, func(c *cluster, m int) float64 { return c.members[m].memoryMiB("RssAnon") }},
	{"cache, MiB", 1, 10 * time.Second, highest, cacheMiB},
	{"descriptors", 16, time.Minute, highest, func(c *cluster, m int) float64 { return float64(len(must(os.ReadDir(c.members[m].procFile("fd"))))) }},
	{"log on disk, MiB", 16, time.Minute, highest, func(_ *cluster, m int) float64 { return diskMiB(m, "log") }},
	// A compaction holds its old and new tables for a moment, which no rate of readings is sure to hit.
	{"state and snapshots on disk, MiB", 8, time.Second, ninthDecile, func(_ *cluster, m int) float64 { return diskMiB(m, "state", "snapshots") }},
	{"metric series", 200, time.Minute, highest, metricSeries},
}

func highest(readings []float64) float64 { return slices.Max(readings) }

func ninthDecile(readings []float64) float64 { return quantile(readings, 0.9) }

func soak() {
	length := cmp.Or(*duration, 2*time.Hour)
	c := newCluster(soakNodes)
	defer c.destroy()
	// The history and the log grow up to their limits by design. With these, they get there in the first third.
	c.startTrireme(3, fmt.Sprintf("--history-keep=%.0fs", length.Seconds()/12), "--snapshot-log-bytes=2097152", "--keep-log-bytes=2097152")
	defer c.spawnNodes(soakNodes).kill()

	peaks := make([][3][3]float64, len(gauges))
	var sampling sync.WaitGroup
	for index, g := range gauges {
		sampling.Go(func() { peaks[index] = g.peaks(c, length) })
	}
	churning := time.Tick(max(length/churnRounds, time.Second))
	remove := func() {}
	rounds := 0
	for begun := time.Now(); time.Since(begun) < length; rounds++ {
		remove()
		remove = addTenant(rounds)
		<-churning
	}
	sampling.Wait()

	results := newTable("%d namespaces and CRDs in %v", rounds, length)
	for index, g := range gauges {
		for m := range c.members {
			middle, last := peaks[index][1][m], peaks[index][2][m]
			results.add(g.name, "Middle third", middle)
			results.add(g.name, "Last third", last)
			expect(last <= middle+g.tolerance, "m%d: %s grew from %.1f to %.1f", m, g.name, middle, last)
		}
	}
	fmt.Println(results)
}

// peaks reads a gauge for the length of the soak, and returns its peaks by third and member.
func (g gauge) peaks(c *cluster, length time.Duration) (peaks [3][3]float64) {
	begun := time.Now()
	for third := range peaks {
		var readings [3][]float64
		for end := begun.Add(length * time.Duration(third+1) / 3); readings[0] == nil || time.Now().Before(end); {
			time.Sleep(min(g.interval, time.Until(end)))
			for m := range c.members {
				readings[m] = append(readings[m], g.read(c, m))
			}
		}
		for m := range c.members {
			peaks[third][m] = g.peak(readings[m])
		}
		log.Printf("third %d, m%d leads: %s: %.1f", third+1, c.leader(), g.name, peaks[third])
	}
	return peaks
}

// addTenant creates a namespace, a CRD, objects and watches on a new connection, all with names that never come again.
func addTenant(number int) (remove func()) {
	admin := adminClient(apiAddress(number % 3))
	name := fmt.Sprintf("tenant%d", number)
	core := "/api/v1/namespaces/" + name
	custom := fmt.Sprintf("/apis/%s.example.com/v1/namespaces/%[1]s/%[1]ss", name)
	admin.create("/api/v1/namespaces", `{"metadata":{"name":%q}}`, name)
	admin.create(definitions, `{"metadata":{"name":"%ss.%[1]s.example.com"},"spec":{"group":"%[1]s.example.com","scope":"Namespaced",
		"names":{"plural":"%[1]ss","kind":"Widget"},"versions":[{"name":"v1","served":true,"storage":true,"schema":{"openAPIV3Schema":
		{"type":"object","properties":{"spec":{"type":"string","x-kubernetes-validations":[{"rule":"self != '%[1]s'"}]}}}}}]}}`, name)
	admin.awaitPath(custom)

	ctx, endWatches := context.WithCancel(context.Background())
	for _, path := range []string{custom + "?", core + "/pods?labelSelector=app&", core + "/secrets?fieldSelector=metadata.name%3Dapp&"} {
		check(admin.watch(ctx, path+"watch=true"))
	}
	admin.create(custom, `{"apiVersion":"%s.example.com/v1","kind":"Widget","metadata":{"name":"app"},"spec":"a"}`, name)
	check(admin.send(http.MethodPatch, custom+"/app", `{"spec":"b"}`))
	admin.create(core+"/secrets", `{"metadata":{"name":"app"},"stringData":{"text":%q}}`, strings.Repeat("x", 100_000))
	admin.create(core+"/services", `{"metadata":{"name":"app"},"spec":{"selector":{"app":%q},"ports":[{"port":80}]}}`, name)
	admin.create("/apis/apps/v1/namespaces/"+name+"/deployments", `{"metadata":{"name":"app"},"spec":{"replicas":2,"selector":{"matchLabels":
		{"app":%q}},"template":{"metadata":{"labels":{"app":%[1]q}},"spec":{"containers":[{"name":"main","image":%[1]q}]}}}}`, name)
	admin.read("/apis")
	admin.awaitPath("/openapi/v3/apis/" + name + ".example.com/v1")

	return func() {
		// Half of the watches are still open when their resource is deleted.
		if number%2 == 0 {
			endWatches()
		}
		check(admin.send(http.MethodDelete, fmt.Sprintf("%s/%ss.%[2]s.example.com", definitions, name), ""))
		check(admin.send(http.MethodDelete, core, ""))
		time.AfterFunc(2*time.Second, endWatches)
		time.AfterFunc(3*time.Second, admin.close)
	}
}

// diskMiB counts each file once: a snapshot consists of hard links to the state's tables.
func diskMiB(member int, directories ...string) (size float64) {
	byInode := map[uint64]int64{}
	for _, directory := range directories {
		// The master deletes files during the walk, so errors are expected.
		_ = filepath.Walk(fmt.Sprint("data", member, "/", directory), func(_ string, file fs.FileInfo, err error) error {
			if err == nil {
				byInode[file.Sys().(*syscall.Stat_t).Ino] = file.Size()
			}
			return nil
		})
	}
	for _, bytes := range byInode {
		size += float64(bytes) / mebibyte
	}
	return size
}

func metrics(member int) string {
	admin := adminClient(apiAddress(member))
	defer admin.close()
	return admin.read("/metrics")
}

func cacheMiB(_ *cluster, member int) float64 {
	_, rest, _ := strings.Cut(metrics(member), `trireme_memory_pool_bytes{pool="cache",quantity="used"}`)
	var bytes float64
	must(fmt.Sscan(rest, &bytes))
	return bytes / mebibyte
}

func metricSeries(_ *cluster, member int) (count float64) {
	for line := range strings.Lines(metrics(member)) {
		if line[0] != '#' {
			count++
		}
	}
	return count
}
