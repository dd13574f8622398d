package main

import (
	"fmt"
	"net/http"
)

const (
	pods = "/api/v1/namespaces/default/pods"
	// Takes a number and a node. No scheduler binds the pod.
	podFormat = `{"apiVersion":"v1","kind":"Pod","metadata":{"name":"p%d","labels":{"app":"bench"}},"spec":{"nodeName":%q,"schedulerName":"nobody",
		"containers":[{"name":"main","image":"registry.example/app:1.2.3","ports":[{"containerPort":8080,"name":"http"}],
		"env":[{"name":"A","value":"1"},{"name":"B","value":"2"}],"readinessProbe":{"httpGet":{"path":"/ready","port":8080}},
		"resources":{"requests":{"cpu":"100m","memory":"64Mi"},"limits":{"memory":"128Mi"}}}]}}`
	workers = 64
	// Two for each of three servers.
	connections = 6
	// About the size of a Lease.
	valueBytes = 256
)

func connect(servers int, address func(member int) string) (clients []*client) {
	for number := range connections {
		clients = append(clients, adminClient(address(number%servers)))
	}
	return clients
}

// api gives Kubernetes its cheapest setup: one kube-apiserver at etcd's leader, and no controllers or scheduler that watch the pods.
func api() {
	results := newTable("API, %d clients for %v", workers, loadDuration())
	for range *runs {
		for _, system := range systems(kubernetes) {
			c := newCluster(0)
			if system == ours {
				c.startTrireme(3)
			} else {
				c.startKubernetes(1)
			}
			clients := connect(c.apis, apiAddress)
			clients[0].awaitPath("/api/v1/namespaces/default")
			if system == kubernetes {
				clients[0].create("/api/v1/namespaces/default/serviceaccounts", `{"metadata":{"name":"default"}}`)
			}
			clients[0].awaitPath("/api/v1/namespaces/default/serviceaccounts/default")
			creates := closedLoop(clients, workers, func(c *client, number int) error {
				return c.send(http.MethodPost, pods, fmt.Sprintf(podFormat, number, ""))
			})
			gets := closedLoop(clients, workers, func(c *client, number int) error {
				return c.send(http.MethodGet, fmt.Sprint(pods, "/p", number%len(creates.latencies)), "")
			})
			results.add("pod creates per second", system, creates.rate())
			results.add("p99 of creates, ms", system, creates.p99())
			results.add("pod gets per second", system, gets.rate())
			c.destroy()
		}
	}
	results.addRatios(kubernetes)
	fmt.Println(results)
}

func store() {
	results := newTable("Store, %d clients for %v", workers, loadDuration())
	for range *runs {
		for _, system := range systems(etcd) {
			c := startStore(system)
			clients := connect(3, storeAddress)
			puts := closedLoop(clients, workers, func(c *client, number int) error { return c.put(fmt.Sprint(number), valueBytes) })
			gets := closedLoop(clients, workers, func(c *client, number int) error { return c.get(fmt.Sprint(number % len(puts.latencies))) })
			results.add("puts per second", system, puts.rate())
			results.add("p99 of puts, ms", system, puts.p99())
			results.add("gets per second", system, gets.rate())
			c.destroy()
		}
	}
	results.addRatios(etcd)
	fmt.Println(results)
}
