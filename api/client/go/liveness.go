package client

// The decisions of failover, without I/O. Python and Rust have the same rules.

import (
	"math"
	"time"
)

const (
	// How often a master repeats its sign of life.
	beat = time.Second
	// Above TCP's first retransmission, which takes 200 ms.
	patienceMin = 250 * time.Millisecond
	// After this, pings soon close a silent connection anyway.
	patienceMax = 5 * time.Second
	// One slow answer must not delay the failovers of the next minute.
	patienceHalfLife = 5 * time.Second
	// The patience in round trips: room for one lost packet.
	roundTrips = 3
	// A master that has been suspect for this many times the patience is lost, not slow.
	lostAfter = 2
	// How long after its last use a sign of life is kept, and a doubt counts: several beats.
	interest = 3 * time.Second
	// Without a master for this long, the client has an outage. A failover takes less.
	outageAfter = 2 * time.Second
	// The longest pause between the connections of a search, so that an outage causes few handshakes.
	searchPauseMax = 4 * time.Second
	// A search keeps at least this many connections: a load balancer may lead some to a silent master.
	candidatesMin = 3
	// The calls that pay for one repetition.
	callsPerRepetition = 10
	// The credit of a new client, and the most that calls save up: one and ten repetitions for each of ten goroutines.
	creditAtStart = 10 * callsPerRepetition
	creditMax     = 100 * callsPerRepetition
)

// waiter is what waits for a master.
type waiter int

const (
	// A call asks for a sign of life after half the patience.
	callWaiter waiter = iota
	// A watch or a list relies on the signs that the master repeats by itself.
	streamWaiter
)

// patience is how long a sign of life may take. It follows the slowest recent round trip.
type patience struct {
	peak time.Duration
	at   time.Time
}

func (p *patience) get(now time.Time) time.Duration {
	halfLives := float64(now.Sub(p.at)) / float64(patienceHalfLife)
	return max(time.Duration(float64(p.peak)*math.Pow(0.5, halfLives)), patienceMin)
}

func (p *patience) recordRoundTrip(now time.Time, roundTrip time.Duration) {
	p.raise(now, roundTrip*roundTrips)
}

// recordMove doubles the patience. The master may only have been slow, and a list that starts again and again never ends.
func (p *patience) recordMove(now time.Time) { p.raise(now, 2*p.get(now)) }

func (p *patience) raise(now time.Time, to time.Duration) {
	*p = patience{peak: min(max(p.get(now), to), patienceMax), at: now}
}

// liveness holds the signs of life of one connection. A zero time stands for none.
type liveness struct {
	heardAt time.Time
	// The start of the silence since a sign was asked for.
	askedAt time.Time
	// The patience at the last question. A move doubles the client's, and must not clear the master that was left.
	patience time.Duration
	// Since when the master says that it has no leader, or cannot be reached.
	unfitSince time.Time
	// When a stream last waited on this connection.
	watchedAt time.Time
}

// ask reports whether to ask for a sign now. If so, it counts as asked.
func (l *liveness) ask(now time.Time, patience time.Duration, who waiter) bool {
	quiet := patience / 2
	if who == streamWaiter {
		l.watchedAt = now
		quiet = beat + patience
	}
	isDue := l.askedAt.IsZero() && now.Sub(l.heardAt) >= quiet
	if isDue {
		l.askedAt = now
		l.patience = patience
	}
	return isDue
}

// untilCheck returns how soon a stream must look at the connection again.
func (l *liveness) untilCheck(now time.Time, patience time.Duration) time.Duration {
	if l.heardAt.IsZero() || !l.askedAt.IsZero() || !l.isFit() {
		return patienceMin / 2
	}
	return min(beat+patience-now.Sub(l.heardAt), interest/2)
}

func (l *liveness) recordSign(now time.Time, serves bool) {
	l.heardAt = now
	l.askedAt = time.Time{}
	if serves {
		l.unfitSince = time.Time{}
	} else if l.isFit() {
		l.unfitSince = now
	}
}

// recordAnswer ends a silence. The answer to a call does not tell whether the master has a leader.
func (l *liveness) recordAnswer(now time.Time) {
	if !l.askedAt.IsZero() {
		l.askedAt = now
	}
}

func (l *liveness) isFit() bool { return l.unfitSince.IsZero() }

func (l *liveness) isWatched(now time.Time) bool { return now.Sub(l.watchedAt) < interest }

func (l *liveness) isSuspect(now time.Time) bool {
	return !l.isFit() && !now.Before(l.unfitSince) || !l.askedAt.IsZero() && now.Sub(l.askedAt) >= l.patience
}

func (l *liveness) isLost(now time.Time) bool {
	return l.isSuspect(now.Add(-lostAfter * l.patience))
}

// search is the pace of the search for another master, while the one in use is suspect.
type search struct {
	// The connections that it has opened. The last one leads so many places after the suspect master.
	opened int
	nextAt time.Time
}

// searchWidth returns how many connections a search keeps.
func searchWidth(masters int) int { return max(masters, candidatesMin) }

// advance reports whether another connection is due.
func (s *search) advance(now time.Time, patience time.Duration, masters int) bool {
	if now.Before(s.nextAt) {
		return false
	}
	s.opened++
	rounds := min(s.opened/searchWidth(masters), 4)
	s.nextAt = now.Add(min(patience<<rounds, searchPauseMax))
	return true
}

// budget is the credit for repetitions, which keeps them from adding to an overload.
type budget int

func (b *budget) recordCall() { *b = min(*b+1, creditMax) }

// spend pays for a repetition, if it can.
func (b *budget) spend() bool {
	canPay := *b >= callsPerRepetition
	if canPay {
		*b -= callsPerRepetition
	}
	return canPay
}

// doubt is how long the client has been without a master that serves.
type doubt struct{ since, checkedAt time.Time }

func (d *doubt) begin(now time.Time) {
	if d.since.IsZero() {
		d.since = now
	}
}

// isOutage reports whether the doubt has become an outage. Time in which nothing waited does not count.
func (d *doubt) isOutage(now time.Time) bool {
	if !d.since.IsZero() && now.Sub(d.checkedAt) >= interest {
		d.since = now
	}
	d.checkedAt = now
	return !d.since.IsZero() && now.Sub(d.since) >= outageAfter
}
