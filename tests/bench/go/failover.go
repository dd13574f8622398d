package main

import (
	"fmt"
	"syscall"
	"time"
)

// failover times two faults. The kernel closes the connections of a killed process; a stopped one is silent, as a dead machine is.
func failover() {
	results := newTable("Time until the next write, ms")
	for range *runs {
		for _, system := range systems(etcd) {
			results.add("the leader is killed", system, timeFailover(system, (*process).kill))
			results.add("the leader goes silent", system, timeFailover(system, func(p *process) { p.signal(syscall.SIGSTOP) }))
		}
	}
	results.addRatios(etcd)
	fmt.Println(results)
}

func timeFailover(system string, fault func(*process)) float64 {
	// Trireme's timeouts follow the round trips and syncs that it has measured.
	const warmUp = 3 * time.Second
	c := newCluster(0)
	defer c.destroy()
	if system == ours {
		c.startTrireme(3, "--store-only")
	} else {
		c.startEtcd(3)
	}
	var clients [3]*storeClient
	for m := range clients {
		clients[m] = dialStore(storeAddress(m))
		defer clients[m].close()
	}
	openLoop(arrivals{perSecond: 100}, func(number int) error { return clients[number%3].put("key", 1) }, func() { time.Sleep(warmUp) })
	leader, term := c.leadership()
	survivor := clients[(leader+1)%3]
	begun := time.Now()
	fault(c.members[leader])
	awaitWrite(survivor)
	took := millisecondsSince(begun)
	expect(must(survivor.status()).RaftTerm > term, "%s: the old leader acknowledged the write", system)
	return took
}

// awaitWrite starts a put every few milliseconds until one succeeds, so that a put that the old leader swallowed does not count.
func awaitWrite(member *storeClient) {
	written := make(chan struct{}, 1)
	ticks := time.Tick(5 * time.Millisecond)
	timeout := time.After(requestTimeout)
	for {
		select {
		case <-written:
			return
		case <-timeout:
			check(fmt.Errorf("no write succeeded for %v", requestTimeout))
		case <-ticks:
			go func() {
				if member.put("key", 1) == nil {
					select {
					case written <- struct{}{}:
					default:
					}
				}
			}()
		}
	}
}
