package client

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "trireme/client/triremev1"
)

// Another campaign would get the same answer.
var lasting = []codes.Code{codes.PermissionDenied, codes.Unauthenticated, codes.InvalidArgument}

func isLasting(err error) bool {
	return errors.Is(err, ErrClosed) || errors.Is(err, ErrUntrustedServer) || slices.Contains(lasting, status.Code(err))
}

// Lead campaigns with a session of this TTL, runs work while it leads, and campaigns again after each loss. The context
// of work ends at a loss. If work returns while it still leads, Lead resigns and returns its error. When the context
// ends, Lead waits for work, resigns, and returns the context's error.
func (c *Client) Lead(ctx context.Context, name string, value []byte, ttl time.Duration, work func(context.Context, *Lock) error) error {
	ctx = WithRequestID(ctx, "")
	for !hasEnded(ctx) {
		switch isDone, err := c.serveTerm(ctx, name, value, ttl, work); {
		case isDone:
			return err
		case !hasEnded(ctx):
			c.config.Logger.Warn("campaigning again", "election", name, "error", err)
			pause(ctx)
		}
	}
	return contextError(ctx, nil)
}

// serveTerm campaigns once. It is not done if the lead was lost before work returned, whose result may stem from that.
func (c *Client) serveTerm(
	ctx context.Context, name string, value []byte, ttl time.Duration, work func(context.Context, *Lock) error,
) (isDone bool, err error) {
	session, err := c.NewSession(ctx, ttl)
	if err != nil {
		return isLasting(err), err
	}
	defer session.Close()
	lock, err := session.Campaign(ctx, name, value)
	if err != nil {
		return isLasting(err), err
	}

	term, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(lock.Context(), cancel)()
	result := work(term, lock)

	// A guard can fail before the lock's watch has noticed the loss.
	for ; term.Err() == nil; pause(term) {
		switch response, err := c.Txn(term, &pb.TxnRequest{Compares: []*pb.Compare{lock.Guard()}}); {
		case response.GetSucceeded():
			return true, result
		case err == nil:
			return false, ErrLockLost
		case isLasting(err):
			return true, err
		}
	}
	return false, cmp.Or(session.Err(), ErrLockLost)
}
