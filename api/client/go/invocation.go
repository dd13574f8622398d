package client

import (
	"context"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

const (
	// An attempt that cannot be repeated is given up after this, if its master is lost by then.
	abandonAfter = 5 * time.Second
	// The time that a byte of a request may take on a slow link, 8 Mbit/s. A question for a sign of life would wait behind it.
	byteTime = time.Microsecond
	// A renewal is repeated after half its time, whatever the master's signs of life say.
	renewalMethod = "Store/RenewLease"
)

// A master may give these without recording them for the id, so they say nothing about another attempt.
var inconclusive = []codes.Code{
	codes.Unauthenticated, codes.PermissionDenied, codes.Unimplemented, codes.FailedPrecondition, codes.Internal, codes.ResourceExhausted,
}

// invocation is a call, and how far its attempts got.
//
// A retry follows an attempt that has failed. A repetition goes to a second master while the first attempt still waits at
// a suspect one. The first success or recorded refusal ends the call.
type invocation struct {
	method  string
	request proto.Message
	// The request id of a write; empty for a read.
	id string

	wasSent      bool
	mayBeApplied bool
	// An earlier call may have had the id, and no master has decided on this one.
	mayBeResend bool

	client      *Client
	newResponse func() any
	// The attempts that wait, the oldest first.
	attempts []*attempt
	ended    chan *attempt
	// The last transient failure.
	failure error
	trust   trustCheck
	// The end of the pause after a failure.
	pausedUntil time.Time
	superviseAt time.Time
	// When a renewal leaves its master; zero for other calls, and afterwards.
	overdueAt time.Time
	// A master's refusal waits for the outcome of another attempt.
	isHeld         bool
	hasJustRenewed bool
}

type attempt struct {
	conn         *connection
	cancel       context.CancelFunc
	begun        time.Time
	isRepetition bool
	// It counts as suspect, whatever its master's signs of life say.
	isOverdue bool

	// These are set when it has ended.
	response any
	err      error
	trailer  metadata.MD
	// gRPC names the peer only if it has opened a stream to it.
	peer peer.Peer
}

// run makes attempts for as long as that is safe and there is time.
func (in *invocation) run(ctx context.Context) (any, error) {
	ctx, cancel := context.WithTimeout(ctx, in.client.config.Timeout)
	defer cancel()
	in.begin(ctx)
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()

	for !hasEnded(ctx) {
		isDue, changed := in.plan()
		if isDue {
			if err := in.send(ctx); err != nil && len(in.attempts) == 0 {
				return nil, err
			}
		}
		wakeAt := in.superviseAt
		if in.pausedUntil.Before(wakeAt) && !in.pausedUntil.IsZero() {
			wakeAt = in.pausedUntil
		}
		timer.Reset(time.Until(wakeAt))

		select {
		case ended := <-in.ended:
			if isOver, err := in.end(ctx, ended); isOver {
				return ended.response, err
			}
		case <-timer.C:
		case <-changed:
		case <-ctx.Done():
		}
	}

	if ctx.Err() == context.DeadlineExceeded {
		in.client.failover.supervise()
	}
	for _, unanswered := range in.cancelAttempts() {
		in.record(unanswered)
	}
	return nil, contextError(ctx, in.failure)
}

func (in *invocation) begin(ctx context.Context) {
	f := in.client.failover
	now := time.Now()
	f.mutex.Lock()
	f.budget.recordCall()
	patience := f.patience.get(now)
	f.mutex.Unlock()

	in.ended = make(chan *attempt)
	in.trust = trustCheck{masters: len(f.masters)}
	in.superviseAt = now.Add(patience/2 + byteTime*time.Duration(proto.Size(in.request)))
	if deadline, _ := ctx.Deadline(); in.method == renewalMethod {
		in.overdueAt = now.Add(deadline.Sub(now) / 2)
	}
}

// plan looks after the masters while the call waits. It reports whether an attempt is due, and when to ask again.
func (in *invocation) plan() (isDue bool, changed <-chan struct{}) {
	f := in.client.failover
	now := time.Now()
	if !in.overdueAt.IsZero() && now.After(in.overdueAt) {
		in.overdueAt = time.Time{}
		for _, a := range in.attempts {
			a.isOverdue = true
			f.failOver(a.conn, context.DeadlineExceeded)
		}
	}

	f.mutex.Lock()
	defer f.mutex.Unlock()
	patience := f.patience.get(now)
	if !now.Before(in.superviseAt) {
		f.superviseLocked(callWaiter)
		for _, a := range in.attempts {
			f.askLocked(a.conn, patience, callWaiter)
		}
		in.superviseAt = now.Add(patience / 2)
	}
	if now.Before(in.pausedUntil) {
		return false, f.changed
	}
	in.pausedUntil = time.Time{}
	if len(in.attempts) == 0 {
		return true, f.changed
	}

	areLost := true
	for _, a := range in.attempts {
		if a.conn == f.current || !a.isOverdue && !a.conn.isSuspect(now) {
			return false, f.changed
		}
		areLost = areLost && a.conn.isLost(now)
	}
	// The second master decides whether the write of an object may be repeated.
	isUnchecked := in.id != "" && strings.HasPrefix(in.method, "Objects/") && !f.current.checksRepetitions.Load()
	isAdministration := in.id != "" && !strings.HasPrefix(in.method, "Objects/") && !strings.HasPrefix(in.method, "Store/")
	if in.isHeld || isUnchecked || isAdministration {
		if first := in.attempts[0]; areLost && now.Sub(first.begun) >= abandonAfter {
			first.cancel()
		}
		return false, f.changed
	}
	// A lost master does no work, so a repetition adds no load.
	return areLost || f.budget.spend(), f.changed
}

func (in *invocation) send(ctx context.Context) error {
	ctx, conn, err := in.client.prepare(ctx)
	if err != nil {
		in.isHeld = true
		return err
	}
	a := &attempt{conn: conn, begun: time.Now(), isRepetition: len(in.attempts) > 0, response: in.newResponse()}
	if a.isRepetition {
		in.client.config.Logger.Debug("repeating a call", "method", in.method, "master", conn.master)
	}
	if in.id != "" {
		ctx = metadata.AppendToOutgoingContext(ctx, "idempotency-key", in.id)
		if a.isRepetition {
			ctx = metadata.AppendToOutgoingContext(ctx, "trireme-repetition", "1")
		}
	}
	ctx, a.cancel = context.WithCancel(ctx)
	in.attempts = append(in.attempts, a)
	go func() {
		a.err = conn.Invoke(ctx, "/trireme.v1."+in.method, in.request, a.response, grpc.Trailer(&a.trailer), grpc.Peer(&a.peer))
		a.cancel()
		in.ended <- a
	}()
	return nil
}

// end takes the outcome of an attempt, and reports whether the call is over.
func (in *invocation) end(ctx context.Context, a *attempt) (bool, error) {
	f := in.client.failover
	defer f.release(a.conn)
	index := slices.Index(in.attempts, a)
	in.attempts = slices.Delete(in.attempts, index, index+1)
	isLast := len(in.attempts) == 0
	in.isHeld = in.isHeld && !isLast
	in.wasSent = in.wasSent || a.peer.Addr != nil

	if in.hasJustRenewed = !in.hasJustRenewed && in.client.renewIdentity(a.conn, a.err); in.hasJustRenewed {
		return false, nil
	}
	if isTransient(a.err, a.trailer) {
		err := in.prepareRetry(ctx, a)
		return err != nil, err
	}

	isInconclusive := in.id != "" && slices.Contains(inconclusive, status.Code(a.err))
	if isInconclusive && (a.isRepetition || !isLast) {
		in.isHeld = !isLast
		return false, nil
	}
	f.recordAnswer(a.conn, in.attempts[index:])
	in.cancelAttempts()
	in.mayBeResend = false
	in.mayBeApplied = in.mayBeApplied && isInconclusive
	return true, refusal(in.method, a.err, a.trailer)
}

// prepareRetry sets the pause after a transient failure. It fails if the call cannot go on.
func (in *invocation) prepareRetry(ctx context.Context, a *attempt) error {
	in.record(a)
	if hasEnded(ctx) {
		return nil
	}
	in.pausedUntil = time.Now().Add(pauseLength())
	if deadline, _ := ctx.Deadline(); !isThrottled(a.trailer) {
		in.client.failover.failOver(a.conn, a.err)
	} else if deadline.Sub(in.pausedUntil) < patienceMin {
		// An attempt that the deadline cuts off would turn a certain refusal into an unknown outcome.
		in.pausedUntil = deadline
	}
	if len(in.attempts) > 0 {
		return nil
	}
	return in.trust.record(a.conn, a.peer.Addr != nil)
}

// record takes an attempt that no master has decided.
func (in *invocation) record(a *attempt) {
	wasSent := a.peer.Addr != nil
	in.wasSent = in.wasSent || wasSent
	in.mayBeApplied = in.mayBeApplied || in.id != "" && wasSent && !slices.Contains(a.trailer["trireme-applied"], "no")
	if status.Code(a.err) != codes.Canceled {
		in.failure = a.err
	}
}

// cancelAttempts returns the attempts that waited, once they have ended: the caller may then change its request.
func (in *invocation) cancelAttempts() []*attempt {
	cancelled := in.attempts
	in.attempts = nil
	for _, a := range cancelled {
		a.cancel()
	}
	for range cancelled {
		in.client.failover.release((<-in.ended).conn)
	}
	return cancelled
}
