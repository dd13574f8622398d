package client

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/grpc/status"
)

// Test for these with errors.Is. A call whose context has ended also matches that context's error.
var (
	// ErrClosed is the error of calls after Close.
	ErrClosed = errors.New("the client is closed")
	// ErrNotSent says that the request never left this process.
	ErrNotSent = errors.New("no master could be reached")
	// ErrUntrustedServer says that the masters' certificates do not match the CA or the server name.
	ErrUntrustedServer = errors.New("check the CA and the server's name")
	// ErrSessionEnded says that a session was closed, or that its lease was revoked or not renewed in time.
	ErrSessionEnded = errors.New("the session has ended")
	// ErrLockLost says that another client deleted the key with which this one held a lock, or waited for it.
	ErrLockLost = errors.New("the lock's key was deleted")
	// ErrLocked says that TryLock found the lock held.
	ErrLocked = errors.New("the lock is held")
)

// OutcomeUnknownError says that a write may have been applied; after any other error it was not. Send it again
// WithRequestID to learn the outcome.
type OutcomeUnknownError struct {
	RequestID string
	Err       error
}

func (e *OutcomeUnknownError) Error() string {
	return "the write may have been applied: " + e.Err.Error()
}
func (e *OutcomeUnknownError) Unwrap() error { return e.Err }

// contextError matches the error of a context that has ended, and has the gRPC status of the last attempt, if any.
func contextError(ctx context.Context, last error) error {
	if _, isStatus := status.FromError(last); last == nil || !isStatus {
		last = status.FromContextError(ctx.Err()).Err()
	}
	return fmt.Errorf("%w: %w", ctx.Err(), last)
}
