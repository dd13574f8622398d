package client

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "trireme/client/triremev1"
)

// Two thirds of the TTL remain for a renewal to find a master that serves.
const renewalsPerTTL = 3

var errUnanswered = errors.New("the renewal was not answered")

// Session is a lease that a goroutine renews. It ends one TTL after its last acknowledged renewal was sent, which is
// before the lease can expire.
type Session struct {
	client *Client
	lease  *pb.LeaseRef
	ttl    time.Duration
	ctx    context.Context
	cancel context.CancelFunc

	mutex     sync.Mutex
	renewedAt time.Time
	// Why the session has ended, or will have at its deadline; nil after Close.
	lastError error
}

// NewSession starts a session. The TTL is rounded up to seconds. The context bounds only this call.
func (c *Client) NewSession(ctx context.Context, ttl time.Duration) (*Session, error) {
	lease, err := c.GrantLease(WithRequestID(ctx, ""), &pb.GrantLeaseRequest{TtlSeconds: int64(math.Ceil(ttl.Seconds()))})
	if err != nil {
		return nil, err
	}
	s := &Session{client: c, lease: &pb.LeaseRef{Id: lease.Id}, ttl: time.Duration(lease.TtlSeconds) * time.Second}

	// The grant may have spent more than a TTL on finding a master.
	s.renewedAt = time.Now()
	s.lastError = errUnanswered
	if _, err := c.RenewLease(ctx, s.lease); err != nil {
		return nil, err
	}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	go s.keepAlive()
	return s, nil
}

// Lease returns the lease's id. Keys that are put with it are deleted after the session.
func (s *Session) Lease() int64 { return s.lease.Id }

// Context is cancelled when the session ends.
func (s *Session) Context() context.Context { return s.ctx }

// IsAlive reads the clock, so its answer is right just after a pause of this process too.
func (s *Session) IsAlive() bool { return s.remaining() > 0 && s.ctx.Err() == nil }

// Err is nil while the session is alive. Afterwards it matches ErrSessionEnded, and names the failure of the last renewal.
func (s *Session) Err() error {
	if s.IsAlive() {
		return nil
	}
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if s.lastError == nil {
		return ErrSessionEnded
	}
	return fmt.Errorf("%w: %v", ErrSessionEnded, s.lastError)
}

// Close ends the session and revokes its lease, which releases its locks. It tries for one TTL, also if the session has
// ended: after an outage, the lease has its full time again.
func (s *Session) Close() {
	s.end(nil)
	ctx, cancel := context.WithTimeout(context.Background(), s.ttl)
	defer cancel()
	_, _ = s.client.RevokeLease(ctx, s.lease)
}

// end ends the session, unless it has ended.
func (s *Session) end(cause error) {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if s.ctx.Err() == nil && time.Since(s.renewedAt) < s.ttl {
		s.lastError = cause
	}
	s.cancel()
}

func (s *Session) remaining() time.Duration {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	return s.ttl - time.Since(s.renewedAt)
}

func (s *Session) keepAlive() {
	for s.IsAlive() {
		select {
		case <-s.ctx.Done():
		case <-time.After(s.ttl/renewalsPerTTL - time.Since(s.renewedAt)):
			s.renew()
		}
	}
	s.cancel()
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if s.lastError != nil && !errors.Is(s.lastError, ErrClosed) {
		s.client.config.Logger.Warn("a session has ended", "lease", s.Lease(), "error", s.lastError)
	}
}

func (s *Session) renew() {
	ctx, cancel := context.WithDeadline(s.ctx, s.renewedAt.Add(s.ttl))
	defer cancel()
	sentAt := time.Now()
	switch _, err := s.client.RenewLease(ctx, s.lease); {
	case status.Code(err) == codes.NotFound || errors.Is(err, ErrClosed):
		s.end(err)
	case err != nil:
		// An error at the deadline is the last one, although the session has just ended.
		s.mutex.Lock()
		if s.ctx.Err() == nil {
			s.lastError = err
		}
		s.mutex.Unlock()
		pause(ctx)
	default:
		s.mutex.Lock()
		defer s.mutex.Unlock()
		// A late acknowledgement does not revive the session.
		if s.ctx.Err() == nil && time.Since(s.renewedAt) < s.ttl {
			s.renewedAt = sentAt
			s.lastError = errUnanswered
		}
	}
}

// retry repeats each step until it succeeds. A forgotten key would block its lock for as long as the session lives.
func (s *Session) retry(steps ...func(context.Context) error) {
	for _, step := range steps {
		for s.IsAlive() && step(s.ctx) != nil {
			pause(s.ctx)
		}
	}
}
