package main

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"time"
)

const (
	nodeLeases = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases"
	// A quiet watch learns the revision from a bookmark once a minute, and each node renews its Lease six times in between.
	renewalsMissed = 6
	// probeVariable has the token of the other client, which is a process of its own so that the nodes' goroutines do not delay it.
	probeVariable = "TRIREME_BENCH_PROBE"
	probeObjects  = 100
)

// reconnect connects all nodes in the same instant, without jitter, as after a network outage.
func reconnect() {
	c := newCluster(*nodes)
	defer c.destroy()
	c.startTrireme(3, "--node-monitor-grace-period=24h")
	admin := adminClient(apiAddress(c.leader()))
	token := admin.addEditor("default", "edit")
	inParallel(workers, probeObjects, func(n int) { admin.create(configMaps, `{"metadata":{"name":"c%d"}}`, n) })
	inParallel(workers, *nodes, func(n int) {
		admin.create("/api/v1/nodes", `{"metadata":{"name":"n%d"},"spec":{"podCIDR":"10.%d.%d.0/24"},
			"status":{"conditions":[{"type":"Ready","status":"True"}]}}`, n, 128+n/256, n%256)
		admin.create(nodeLeases, `{"metadata":{"name":"n%d"}}`, n)
		check(admin.send(http.MethodPost, pods, pod(fmt.Sprint("p", n), fmt.Sprint("n", n), n)))
	})
	await("the nodes to lose their taints", func() error {
		if strings.Contains(admin.read("/api/v1/nodes"), "node.kubernetes.io/not-ready") {
			return errors.New("a node is not ready")
		}
		return nil
	})
	results := newTable("%d nodes reconnect at once", *nodes)
	for run := range *runs {
		revision := admin.revision("/api/v1/services")
		inParallel(workers, renewalsMissed**nodes, func(n int) { check(renewLease(admin, n%*nodes)) })
		admin.create("/api/v1/namespaces/default/services", `{"metadata":{"name":"missed%d"},"spec":{"ports":[{"port":80}]}}`, run)
		measureReconnect(c, results, token, revision)
	}
	fmt.Println(results)
}

func measureReconnect(c *cluster, results *table, token, revision string) {
	clients := make([]*client, *nodes)
	for n := range clients {
		clients[n] = newClient(apiAddress(n%3), fmt.Sprint("nodes/n", n))
		defer clients[n].close()
	}
	ctx, endWatches := context.WithCancel(context.Background())
	defer endWatches()
	_, termBefore := c.leadership()
	stopProbe := startProbe(token)
	cpuBefore := c.sum((*process).cpuSeconds)
	begun := time.Now()
	inParallel(*nodes, *nodes, func(n int) { resumeNode(ctx, clients[n], n, revision) })
	results.add("until all have caught up, s", ours, time.Since(begun).Seconds())
	results.add("CPU time of all masters, s", ours, c.sum((*process).cpuSeconds)-cpuBefore)
	p99 := stopProbe()
	results.add("another client's p99, ms", ours, p99)
	expect(p99 < 1000, "another client's p99 is %.0f ms", p99)
	_, term := c.leadership()
	expect(term == termBefore, "%d elections", term-termBefore)
}

func renewLease(c *client, node int) error {
	now := time.Now().UTC().Format("2006-01-02T15:04:05.000000Z")
	return c.send(http.MethodPatch, fmt.Sprint(nodeLeases, "/n", node), fmt.Sprintf(`{"spec":{"renewTime":%q}}`, now))
}

// resumeNode renews a Lease, resumes an agent's watches, and waits for the Service that the node has missed.
func resumeNode(ctx context.Context, c *client, node int, revision string) {
	retry := func(request func() error) {
		await("a node's request", func() error {
			err := request()
			if err != nil {
				// The longest pause of an agent.
				time.Sleep(time.Second + rand.N(time.Second))
			}
			return err
		})
	}
	query := "watch=true&allowWatchBookmarks=true&resourceVersion=" + revision
	paths := []string{
		fmt.Sprintf("/api/v1/pods?fieldSelector=spec.nodeName%%3Dn%d&", node),
		fmt.Sprintf("/api/v1/nodes?fieldSelector=metadata.name%%3Dn%d&", node),
		"/api/v1/nodes?",
		"/apis/discovery.k8s.io/v1/endpointslices?",
		"/apis/networking.k8s.io/v1/servicecidrs?",
		"/apis/networking.k8s.io/v1/networkpolicies?",
	}
	retry(func() error { return renewLease(c, node) })
	inParallel(len(paths), len(paths), func(index int) { retry(func() error { return c.watch(ctx, paths[index]+query) }) })
	retry(func() error {
		events, err := c.open(ctx, http.MethodGet, "/api/v1/services?"+query, "")
		if err != nil {
			return err
		}
		event, err := bufio.NewReader(events).ReadString('\n')
		if err == nil && !strings.HasPrefix(event, `{"type":"ADDED"`) {
			return fmt.Errorf("unexpected event: %s", event)
		}
		return err
	})
}

func startProbe(token string) (stop func() (p99 float64)) {
	command := exec.Command(must(os.Executable()))
	command.Env = append(os.Environ(), probeVariable+"="+token)
	command.Stderr = os.Stderr
	input := must(command.StdinPipe())
	output := must(command.StdoutPipe())
	check(command.Start())
	must(fmt.Fscanf(output, "ready\n"))
	return func() (p99 float64) {
		check(input.Close())
		must(fmt.Fscan(output, &p99))
		check(command.Wait())
		return p99
	}
}

// probe reads and writes through all masters until its input ends, and prints its p99.
func probe(token string) {
	const connections = 3 * connectionsPerMember
	var clients [connections]*client
	for n := range clients {
		clients[n] = tokenClient(apiAddress(n%3), token)
		clients[n].awaitPath(configMaps)
	}
	fmt.Println("ready")
	requests := openLoop(arrivals{perSecond: 50}, func(n int) error {
		path := fmt.Sprint(configMaps, "/c", n%probeObjects)
		if n%2 == 0 {
			return clients[n%connections].send(http.MethodGet, path, "")
		}
		return clients[n%connections].send(http.MethodPatch, path, fmt.Sprintf(`{"data":{"n":"%d"}}`, rand.Int()))
	}, func() { must(io.ReadAll(os.Stdin)) })
	if requests.failures != nil {
		log.Fatalf("%d of the other client's requests failed: %v", len(requests.failures), cmp.Or(requests.failures...))
	}
	fmt.Println(requests.p99())
}
