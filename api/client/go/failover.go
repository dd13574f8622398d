package client

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	health "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"
)

// The health service that tells whether a master has a leader, and repeats that each second.
const leaderService = "trireme.v1.Leader"

// failover knows which connection is in use, and searches for another while its master is suspect.
//
// Calls and streams that wait call supervise, so a client that is not used sends nothing. The client leaves a suspect
// master only for one that has given a sign of life, so it stays where it is when all are slow.
type failover struct {
	masters []string
	connect func(master string) *connection
	logger  *slog.Logger

	// The mutex guards the fields below, and the state of each connection.
	mutex   sync.Mutex
	current *connection
	// The connections of the search, the oldest first.
	candidates []*connection
	open       map[*connection]struct{}
	isClosed   bool
	hasMaster  bool
	// Closed and replaced when current, isClosed or hasMaster changes.
	changed chan struct{}

	patience patience
	budget   budget
	doubt    doubt
	search   search
}

func newFailover(masters []string, connect func(string) *connection, logger *slog.Logger) *failover {
	f := &failover{
		masters: masters, connect: connect, logger: logger,
		open: map[*connection]struct{}{}, hasMaster: true, changed: make(chan struct{}), budget: creditAtStart,
	}
	// Clients begin at different masters, so that they share the load.
	f.current = f.openLocked(rand.N(len(masters)))
	return f
}

func (f *failover) close() {
	f.mutex.Lock()
	defer f.mutex.Unlock()
	f.isClosed = true
	for conn := range f.open {
		conn.close()
	}
	f.notifyLocked()
}

// use returns the connection in use, which stays open until release.
func (f *failover) use() (*connection, error) {
	f.mutex.Lock()
	defer f.mutex.Unlock()
	if f.isClosed {
		return nil, ErrClosed
	}
	if f.current.invalid != nil {
		return nil, f.current.invalid
	}
	f.current.users++
	return f.current, nil
}

func (f *failover) release(conn *connection) {
	f.mutex.Lock()
	defer f.mutex.Unlock()
	f.releaseLocked(conn)
}

// failOver switches to the next master after a failure of this one, unless another call has done so.
func (f *failover) failOver(failed *connection, reason error) {
	f.mutex.Lock()
	defer f.mutex.Unlock()
	if f.current == failed && !f.isClosed {
		f.doubt.begin(time.Now())
		f.switchLocked(f.openLocked(failed.number+1), reason.Error())
	}
}

// recordAnswer records that a master has decided a call. The client goes back to it from the master of a later attempt.
func (f *failover) recordAnswer(conn *connection, later []*attempt) {
	f.mutex.Lock()
	defer f.mutex.Unlock()
	now := time.Now()
	conn.recordAnswer(now)
	if !conn.isFit() {
		// Only a sign of life shows that it has a leader again.
		f.askLocked(conn, f.patience.get(now), callWaiter)
		return
	}
	if slices.ContainsFunc(later, func(a *attempt) bool { return a.conn == f.current }) {
		conn.users++
		f.switchLocked(conn, "the first attempt was answered first")
	}
	if conn == f.current {
		f.confirmLocked()
	}
}

// cancelWhenLeft cancels a stream when the client leaves its master as suspect. It returns when the context ends.
func (f *failover) cancelWhenLeft(ctx context.Context, conn *connection, cancel context.CancelFunc) {
	for ctx.Err() == nil {
		f.mutex.Lock()
		now := time.Now()
		patience := f.superviseLocked(streamWaiter)
		f.askLocked(conn, patience, streamWaiter)
		if conn != f.current && conn.isSuspect(now) {
			cancel()
		}
		f.unlockAndWait(ctx, conn.untilCheck(now, patience))
	}
}

// waitUntilHasMaster keeps the sign of life going until hasMaster has this value.
func (f *failover) waitUntilHasMaster(ctx context.Context, wanted bool) error {
	for ctx.Err() == nil {
		f.mutex.Lock()
		patience := f.superviseLocked(streamWaiter)
		if f.isClosed {
			f.mutex.Unlock()
			return ErrClosed
		}
		if f.hasMaster == wanted {
			f.mutex.Unlock()
			return nil
		}
		f.unlockAndWait(ctx, f.current.untilCheck(time.Now(), patience))
	}
	return ctx.Err()
}

func (f *failover) unlockAndWait(ctx context.Context, limit time.Duration) {
	changed := f.changed
	f.mutex.Unlock()
	select {
	case <-ctx.Done():
	case <-changed:
	case <-time.After(limit):
	}
}

// supervise follows a call that has timed out, so that a series of short calls leaves a silent master.
func (f *failover) supervise() {
	f.mutex.Lock()
	defer f.mutex.Unlock()
	f.superviseLocked(callWaiter)
}

// superviseLocked asks the master in use for a sign of life if one is due, and searches for another while it is suspect.
// It returns the patience.
func (f *failover) superviseLocked(who waiter) time.Duration {
	now := time.Now()
	patience := f.patience.get(now)
	if f.isClosed {
		return patience
	}
	f.askLocked(f.current, patience, who)

	if f.current.isSuspect(now) {
		f.doubt.begin(now)
		f.widenSearchLocked(now, patience)
		for _, candidate := range f.candidates {
			f.askLocked(candidate, patience, streamWaiter)
		}
	}

	if f.doubt.isOutage(now) && f.hasMaster {
		f.hasMaster = false
		f.notifyLocked()
		f.logger.Warn("no master answers and has a leader; still trying")
	}
	return patience
}

// widenSearchLocked opens another candidate if one is due. One that has not answered yet is never replaced: further
// handshakes would only add to an overload.
func (f *failover) widenSearchLocked(now time.Time, patience time.Duration) {
	isFull := len(f.candidates) == searchWidth(len(f.masters))
	unfit := slices.IndexFunc(f.candidates, func(candidate *connection) bool { return !candidate.isFit() })
	if isFull && unfit < 0 || !f.search.advance(now, patience, len(f.masters)) {
		return
	}
	if isFull {
		f.releaseLocked(f.candidates[unfit])
		f.candidates = slices.Delete(f.candidates, unfit, unfit+1)
	}
	f.candidates = append(f.candidates, f.openLocked(f.current.number+f.search.opened))
}

func (f *failover) askLocked(conn *connection, patience time.Duration, who waiter) {
	if conn.ask(time.Now(), patience, who) && conn.invalid == nil {
		conn.latestProbe++
		go f.probe(conn, conn.latestProbe)
	}
}

// probe asks for a sign of life, and receives further ones for as long as a stream waits.
func (f *failover) probe(conn *connection, number int) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	service := health.NewHealthClient(conn)
	askedAt := time.Now()
	signs, err := service.Watch(ctx, &health.HealthCheckRequest{Service: leaderService})
	for err == nil {
		var sign *health.HealthCheckResponse
		if sign, err = signs.Recv(); err == nil {
			conn.checksRepetitions.Store(true)
			if !f.recordSign(conn, number, sign.Status == health.HealthCheckResponse_SERVING, askedAt) {
				return
			}
			askedAt = time.Time{}
		}
	}

	if status.Code(err) == codes.NotFound {
		// A master of 0.6.0 tells only whether it is ready, and only when it is asked.
		conn.checksRepetitions.Store(false)
		f.mutex.Lock()
		askedAt = time.Now()
		conn.recordAnswer(askedAt)
		f.mutex.Unlock()
		var sign *health.HealthCheckResponse
		if sign, err = service.Check(ctx, &health.HealthCheckRequest{}); err == nil {
			f.recordSign(conn, number, sign.Status == health.HealthCheckResponse_SERVING, askedAt)
			return
		}
	}
	// A refusal, such as for lack of memory, shows that the master answers.
	f.recordSign(conn, number, !isTransient(err, nil) || status.Code(err) == codes.ResourceExhausted, time.Time{})
}

// recordSign reports whether further signs are needed. askedAt is zero unless the sign is an answer.
func (f *failover) recordSign(conn *connection, probe int, serves bool, askedAt time.Time) bool {
	f.mutex.Lock()
	defer f.mutex.Unlock()
	now := time.Now()
	wasFit := conn.isFit()
	conn.recordSign(now, serves)
	if serves && slices.Contains(f.candidates, conn) {
		f.patience.recordMove(now)
		conn.users++
		f.switchLocked(conn, "it is silent or has no leader")
	}

	if conn == f.current {
		if !askedAt.IsZero() {
			f.patience.recordRoundTrip(now, now.Sub(askedAt))
		}
		if serves {
			f.confirmLocked()
		} else if wasFit && conn.isWatched(now) {
			// The streams look again only when the next sign is due.
			f.superviseLocked(callWaiter)
		}
	}
	return probe == conn.latestProbe && conn.isWatched(now)
}

// confirmLocked records that the master in use serves.
func (f *failover) confirmLocked() {
	f.endSearchLocked()
	f.doubt = doubt{}
	if !f.hasMaster {
		f.hasMaster = true
		f.notifyLocked()
		f.logger.Info("a master serves again", "master", f.current.master)
	}
}

// switchLocked takes over one use of the connection.
func (f *failover) switchLocked(to *connection, reason string) {
	f.logger.Debug("leaving a master", "from", f.current.master, "to", to.master, "reason", reason)
	f.releaseLocked(f.current)
	f.current = to
	f.endSearchLocked()
	f.notifyLocked()
}

func (f *failover) endSearchLocked() {
	for _, candidate := range f.candidates {
		f.releaseLocked(candidate)
	}
	f.candidates = nil
	f.search = search{}
}

func (f *failover) notifyLocked() {
	close(f.changed)
	f.changed = make(chan struct{})
}

// openLocked returns a new connection with one use.
func (f *failover) openLocked(number int) *connection {
	conn := f.connect(f.masters[number%len(f.masters)])
	conn.number = number
	conn.users = 1
	f.open[conn] = struct{}{}
	return conn
}

func (f *failover) releaseLocked(conn *connection) {
	if conn.users--; conn.users == 0 {
		delete(f.open, conn)
		go conn.close()
	}
}
