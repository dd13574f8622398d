package main

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// cost alternates this build and the earlier ones, so that a change of the machine's speed affects all alike.
func cost() {
	results := newTable("Cost of one request to three masters")
	current := trireme
	defer func() { trireme = current }()
	for range *runs {
		for _, trireme = range slices.Concat([]string{current}, filepath.SplitList(*earlier)) {
			column := ours
			if trireme != current {
				column = filepath.Base(filepath.Dir(trireme))
			}
			measureCosts(results, column)
		}
	}
	fmt.Println(results)
}

func measureCosts(results *table, column string) {
	c := newCluster(0)
	c.startTrireme(3)
	defer c.destroy()
	measure := func(name string, clients []*client, workers int, request func(c *client, number int) error) (requests int) {
		seconds := c.sum((*process).cpuSeconds)
		switches := c.sum((*process).contextSwitches)
		requests = len(closedLoop(clients, workers, request).latencies)
		results.add(name+", µs of CPU time", column, (c.sum((*process).cpuSeconds)-seconds)*1e6/float64(requests))
		if workers == 1 {
			results.add(name+", context switches", column, (c.sum((*process).contextSwitches)-switches)/float64(requests))
		}
		return requests
	}

	put := func(c *client, number int) error { return c.put(fmt.Sprint(number), valueBytes) }
	measure("one client's put", []*client{adminClient(storeAddress(c.leader()))}, 1, put)
	measure("a put", connect(3, storeAddress), workers, put)

	clients := connect(3, apiAddress)
	clients[0].awaitPath("/api/v1/namespaces/default/serviceaccounts/default")
	created := measure("a pod's creation", clients, workers, func(c *client, number int) error {
		return c.send(http.MethodPost, pods, fmt.Sprintf(podFormat, number, ""))
	})
	measure("a pod's get", clients, workers, func(c *client, number int) error {
		return c.send(http.MethodGet, fmt.Sprint(pods, "/p", number%created), "")
	})
}

// contextSwitches counts the voluntary and the involuntary ones of all threads that exist.
func (p *process) contextSwitches() (total float64) {
	for _, path := range must(filepath.Glob(p.procFile("task/*/status"))) {
		// The thread may have ended.
		status, _ := os.ReadFile(path)
		for line := range strings.Lines(string(status)) {
			if _, count, isFound := strings.Cut(line, "voluntary_ctxt_switches:"); isFound {
				total += must(strconv.ParseFloat(strings.TrimSpace(count), 64))
			}
		}
	}
	return total
}
