package client

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

// Test for these with errors.Is. A call whose context has ended also matches that context's error.
var (
	// ErrClosed is the error of calls after the Close of their client or mirror.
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
	// ErrGuardFailed says that a guard of Atomically does not hold: for example, its lock is lost. Nothing was written.
	ErrGuardFailed = errors.New("a guard does not hold")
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

// WriteError says which write of a transaction a master has refused, from 0. It has the refusal's gRPC status.
type WriteError struct {
	Index int
	Err   error
}

func (e *WriteError) Error() string {
	return fmt.Sprintf("the write at index %d has failed: %v", e.Index, e.Err)
}
func (e *WriteError) Unwrap() error { return e.Err }

// unsupportedError says what the masters are too old for.
type unsupportedError string

func (e unsupportedError) Error() string {
	return string(e) + " needs masters of 0.7.0 or later"
}
func (e unsupportedError) GRPCStatus() *status.Status {
	return status.New(codes.Unimplemented, e.Error())
}

func isUnsupported(err error) bool { return errors.As(err, new(unsupportedError)) }

// refusal adds to a master's error what its trailer tells.
func refusal(method string, err error, trailer metadata.MD) error {
	for _, text := range trailer["trireme-write"] {
		if index, malformed := strconv.Atoi(text); malformed == nil {
			return &WriteError{Index: index, Err: err}
		}
	}
	// The API's own refusals have a reason.
	isUnknownCall := status.Code(err) == codes.Unimplemented && trailer["trireme-reason"] == nil
	if isUnknownCall && (method == "Objects/Transact" || method == "Objects/WatchBatches") {
		return unsupportedError(method)
	}
	return err
}

// contextError matches the error of a context that has ended, and has the gRPC status of the last attempt, if any.
func contextError(ctx context.Context, last error) error {
	if _, isStatus := status.FromError(last); last == nil || !isStatus {
		last = status.FromContextError(ctx.Err()).Err()
	}
	return fmt.Errorf("%w: %w", ctx.Err(), last)
}
