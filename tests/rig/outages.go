package main

import (
	"fmt"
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

// outages measures the longest gap of a steady writer at a follower, across each of these faults. The first write after a
// fault would not show it: that write may still pass, before a TCP window fills.
func outages(w *world) {
	w.up()
	for _, outage := range outageList {
		var gaps []string
		for range 3 {
			w.impair()
			gaps = append(gaps, w.longestGap(outage.fault))
			w.say(outage.name+": longest gap, ms", "%s", strings.Join(gaps, ", "))

			// New processes have no memory of earlier hand-overs.
			w.sh("for i in 1 2 3; do stop m$i; done; on 1 nft flush ruleset; links 0; disks 0; heal")
			w.up()
		}
	}
}

// longestGap tells the longest time without a successful put at member 2, from before a fault until that member serves again.
func (w *world) longestGap(fault string) string {
	var recovery string
	writes := w.trickle(2, func() {
		time.Sleep(2 * time.Second)
		w.sh("a=1 b=2 c=3; %s", fault)
		time.Sleep(*span) // An outage may begin only after a while.
		recovery = w.firstWrite(2)
	})
	if strings.HasPrefix(recovery, "NONE") {
		return recovery
	}
	return fmt.Sprintf("%.0f", ms(writes.gap))
}
