package main

import (
	"cmp"
	"errors"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"strings"
	"time"
)

const (
	// About a pod of a real cluster.
	largeValueBytes = 4000
	writesPerSecond = 200
	memoryGrowthMax = 1.25
)

type largeStore struct {
	*cluster
	txns    int
	baseMiB float64 // memory of the smallest member under writes alone
	results *table
}

func large() {
	s := largeStore{cluster: newCluster(0), txns: max(1, int(*gigabytes*1e9/largeValueBytes/keysPerTxn))}
	defer s.destroy()
	s.results = newTable("%g GB on %s", *gigabytes, map[int]string{1: "one master", 3: "three masters"}[*masters])
	// The default budget leaves room for a second copy of the store, which one machine does not have for this size.
	s.startTrireme(*masters, "--store-only", fmt.Sprintf("--memory-budget=%.0f", *gigabytes*1.1e9+(64*mebibyte)))
	leader := dialStore(storeAddress(s.leader()))
	defer leader.close()
	inParallel(4, s.txns, func(txn int) {
		keys := numbered(keysPerTxn, fmt.Sprintf("large/%06d/%%d", txn))
		await("the store to take more keys", func() error { return leader.putAll(keys, largeValueBytes) })
	})
	log.Print("the store is filled")
	s.measure("writes alone", 0, func() { time.Sleep(cmp.Or(*duration, 20*time.Second)) })
	s.baseMiB = s.members[0].residentMiB()
	for _, p := range s.members {
		s.baseMiB = min(s.baseMiB, p.residentMiB())
	}
	s.measure("backup", 0, func() {
		peak := run(trireme, "snapshot", "save", "--kubeconfig=admin/kubeconfig", "--server="+apiAddress(s.leader()), "backup")
		log.Printf("snapshot save took %.0f MiB", peak)
		expect(s.baseMiB+peak <= s.baseMiB*memoryGrowthMax, "snapshot save needs too much memory to run beside a master")
	})
	check(os.Remove("backup"))
	if *masters == 1 {
		// No member takes writes meanwhile.
		begun := time.Now()
		s.restart(0)
		s.results.add("restart", "Duration, s", time.Since(begun).Seconds())
		s.judgeMemory("restart")
	} else {
		s.measure("restart", 0, func() { s.restart((s.leader() + 2) % 3) })
		s.measure("new member", 0, s.replaceFollower)
		s.measure("failover, and the old leader's restart", 1, func() { s.restart(s.leader()) })
	}
	fmt.Println(s.results)
}

func (s *largeStore) restart(member int) {
	s.members[member] = s.members[member].restarted()
	s.awaitAPIs(*masters)
}

// replaceFollower starts a follower without its data: it joins as a new member, and receives a snapshot.
func (s *largeStore) replaceFollower() {
	follower := (s.leader() + 2) % 3
	s.members[follower].kill()
	check(os.RemoveAll(fmt.Sprint("data", follower)))
	s.restart(follower)
	admin := adminClient(apiAddress(s.leader()))
	await("three voters", func() error {
		if !strings.Contains(admin.read("/metrics"), "\ntrireme_raft_voters 3\n") {
			return errors.New("the new member does not vote")
		}
		return nil
	})
}

// measure writes to the member after the leader during an operation, which must leave that member running.
func (s *largeStore) measure(row string, electionsMax uint64, operation func()) {
	leader, before := s.leadership()
	writer := dialStore(storeAddress((leader + 1) % *masters))
	defer writer.close()
	for _, p := range s.members {
		p.resetPeak()
	}
	writes := openLoop(arrivals{perSecond: writesPerSecond}, func(int) error {
		return writer.put(fmt.Sprintf("large/%06d/%d", rand.IntN(s.txns), rand.IntN(keysPerTxn)), largeValueBytes)
	}, operation)
	_, after := s.leadership()
	s.results.add(row, "Duration, s", writes.seconds)
	s.results.add(row, "P99 of writes, ms", writes.p99())
	s.results.add(row, "Elections", float64(after-before))
	s.judgeMemory(row)
	expect(after-before <= electionsMax, "%s: %d elections", row, after-before)
	expect(writes.failures == nil, "%s: %d writes failed: %v", row, len(writes.failures), cmp.Or(writes.failures...))
}

func (s *largeStore) judgeMemory(row string) {
	var peak float64
	for _, p := range s.members {
		peak = max(peak, p.peakMiB())
	}
	s.results.add(row, "Peak of a master, MiB", peak)
	expect(s.baseMiB == 0 || peak <= s.baseMiB*memoryGrowthMax, "%s: memory rose from %.0f to %.0f MiB", row, s.baseMiB, peak)
}
