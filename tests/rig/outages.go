package main

import (
	"strings"
	"time"
)

// Faults that leave a majority of three members. $a leads, $b and $c follow.
var outageList = []struct{ name, fault string }{
	{"one is off, the follower restarts", "isolate $c; stop m$c; stop m$b; start $b"},
	{"one is off, the leader restarts", "isolate $c; stop m$c; stop m$a; start $a"},
	{"two of three return", "isolate $c; stop m$c; stop m$a; stop m$b; start $a; start $b"},
	{"the leader's peer port closes", "on $a nft 'table ip f { chain i { type filter hook input priority 0; tcp dport 2380 drop; }; }'"},
}

// outages times the next write at a follower after each of these faults.
func outages(w *world) {
	w.up()
	for _, outage := range outageList {
		var times []string
		for range 3 {
			w.impair()
			w.trickle(2, func() { time.Sleep(2 * time.Second) })
			w.sh("a=1 b=2 c=3; %s", outage.fault)
			times = append(times, w.firstWrite(2))
			w.say(outage.name+": next write, ms", "%s", strings.Join(times, ", "))

			// New processes have no memory of earlier hand-overs.
			w.sh("for i in 1 2 3; do stop m$i; done; on 1 nft flush ruleset; links 0; disks 0; heal")
			w.up()
		}
	}
}
