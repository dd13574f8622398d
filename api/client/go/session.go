package client

import (
	"context"
	"errors"
	"math"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "trireme/client/triremev1"
)

// Two thirds of the TTL remain for a renewal to find a master that serves.
const renewalsPerTTL = 3

// Session is a lease that a goroutine renews. It ends one TTL after its last acknowledged renewal was sent, which is
// before the lease can expire.
type Session struct {
	client *Client
	lease  *pb.LeaseRef
	ttl    time.Duration
	ctx    context.Context
	end    context.CancelFunc

	mutex     sync.Mutex
	renewedAt time.Time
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
	if _, err := c.RenewLease(ctx, s.lease); err != nil {
		return nil, err
	}
	s.ctx, s.end = context.WithCancel(context.Background())
	go s.keepAlive()
	return s, nil
}

// Lease returns the lease's id. Keys that are put with it are deleted after the session.
func (s *Session) Lease() int64 { return s.lease.Id }

// Context is cancelled when the session ends.
func (s *Session) Context() context.Context { return s.ctx }

// IsAlive reads the clock, so its answer is right just after a pause of this process too.
func (s *Session) IsAlive() bool { return s.remaining() > 0 && s.ctx.Err() == nil }

// Close ends the session and revokes its lease, which releases its locks. If that fails, the lease expires.
func (s *Session) Close() {
	s.end()
	ctx, cancel := context.WithTimeout(context.Background(), s.remaining())
	defer cancel()
	_, _ = s.client.RevokeLease(ctx, s.lease)
}

func (s *Session) remaining() time.Duration {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	return s.ttl - time.Since(s.renewedAt)
}

func (s *Session) keepAlive() {
	defer s.end()
	for s.IsAlive() {
		select {
		case <-s.ctx.Done():
		case <-time.After(s.ttl/renewalsPerTTL - time.Since(s.renewedAt)):
			s.renew()
		}
	}
}

func (s *Session) renew() {
	ctx, cancel := context.WithDeadline(s.ctx, s.renewedAt.Add(s.ttl))
	defer cancel()
	sentAt := time.Now()
	switch _, err := s.client.RenewLease(ctx, s.lease); {
	case status.Code(err) == codes.NotFound || errors.Is(err, ErrClosed):
		s.end()
	case err != nil:
		pause(ctx)
	default:
		s.mutex.Lock()
		defer s.mutex.Unlock()
		// A late acknowledgement does not revive the session.
		if time.Since(s.renewedAt) < s.ttl {
			s.renewedAt = sentAt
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
