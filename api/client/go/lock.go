package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "trireme/client/triremev1"
)

// Lock is a held lock, or the leadership of an election. It lasts until Release, or until it is lost: see Context.
type Lock struct {
	session *Session
	key     string
	token   uint64
	ctx     context.Context
	end     context.CancelCauseFunc
	// A watch takes one of the connection's streams, so it starts on demand.
	watch sync.Once
}

// Lock waits for a lock, until the context or the session ends. Locks are not reentrant.
func (s *Session) Lock(ctx context.Context, name string) (*Lock, error) {
	return s.Campaign(ctx, name, nil)
}

// Campaign waits to lead an election. Others see the value by Leader and Observe. Release the result to resign.
func (s *Session) Campaign(ctx context.Context, name string, value []byte) (*Lock, error) {
	return s.acquire(ctx, name, value, nil)
}

// TryLock takes a lock if it is free, and returns ErrLocked if it is held.
func (s *Session) TryLock(ctx context.Context, name string) (*Lock, error) {
	// The key is put only into an empty queue, so that a failed try is in nobody's way.
	return s.acquire(ctx, name, nil, []*pb.Compare{{Keys: Prefix(name + "/"), Operand: &pb.Compare_Version{}}})
}

// acquire puts a key into the queue. Without a condition that the queue is empty, it then waits for its turn.
func (s *Session) acquire(ctx context.Context, name string, value []byte, ifEmpty []*pb.Compare) (*Lock, error) {
	if err := s.Err(); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.ctx, cancel)()

	id := randomID()
	lock := &Lock{session: s, key: fmt.Sprintf("%s/%x-%s", name, s.Lease(), id)}
	request := &pb.TxnRequest{Compares: ifEmpty, Then: []*pb.Op{OpPut(lock.key, value, s.Lease())}}
	var response *pb.TxnResponse
	enqueue := func(ctx context.Context) (err error) {
		response, err = call[pb.TxnResponse](ctx, s.client, &invocation{method: "Store/Txn", request: request, id: id})
		return err
	}

	var unknown *OutcomeUnknownError
	err := enqueue(ctx)
	switch {
	case errors.As(err, &unknown):
		// The put could arrive after the deletion. Once its id has an outcome, it cannot be applied again.
		go s.retry(enqueue, lock.dequeue)
		err = unknown.Err
	case status.Code(err) == codes.NotFound:
		s.end(err)
	case err != nil:
	case ifEmpty == nil:
		if err = lock.waitUntilFirst(ctx, name); err != nil {
			go s.retry(lock.dequeue)
		}
	case response.Succeeded:
		lock.token = response.Revision
	default:
		err = ErrLocked
	}

	if err := s.Err(); err != nil {
		return nil, err
	}
	if err != nil {
		return nil, err
	}
	lock.ctx, lock.end = context.WithCancelCause(s.ctx)
	return lock, nil
}

// waitUntilFirst watches only the key before this one, so that a handover wakes one waiter.
func (l *Lock) waitUntilFirst(ctx context.Context, name string) error {
	for {
		queue, revision, err := l.session.client.list(ctx, name+"/")
		if err != nil {
			return err
		}
		slices.SortFunc(queue, func(a, b *pb.Entry) int { return cmp.Compare(a.CreateRevision, b.CreateRevision) })
		position := slices.IndexFunc(queue, func(entry *pb.Entry) bool { return string(entry.Key) == l.key })
		if position < 0 {
			return ErrLockLost
		}
		l.token = queue[position].CreateRevision
		if position == 0 {
			return nil
		}
		if err := l.session.client.waitForChange(ctx, string(queue[position-1].Key), revision); err != nil {
			return err
		}
		if l.isFirst(ctx, name) {
			return nil
		}
	}
}

// isFirst reports whether the lock's key is there, and no older one. That reads no queue. It is false if no master tells.
func (l *Lock) isFirst(ctx context.Context, name string) bool {
	before := &pb.Compare_CreateRevision{CreateRevision: int64(l.token) - 1}
	isOldest := &pb.Compare{Keys: Prefix(name + "/"), Relation: pb.Compare_GREATER, Operand: before}
	response, _ := l.session.client.Txn(WithRequestID(ctx, ""), &pb.TxnRequest{Compares: []*pb.Compare{l.Guard(), isOldest}})
	return response.GetSucceeded()
}

// waitForChange returns after a change of the key, or a compaction that may hide one.
func (c *Client) waitForChange(ctx context.Context, key string, after uint64) error {
	err := c.watchRevisions(ctx, Key(key), after, func(events []*pb.Event) bool { return len(events) == 0 })
	if status.Code(err) == codes.OutOfRange {
		return nil
	}
	return err
}

// Context is cancelled when the lock is released or lost: its session has ended, or its key was deleted. A disconnection
// alone is not that. The key is watched from the first call on, so call it before the work under the lock.
func (l *Lock) Context() context.Context {
	l.watch.Do(func() { go l.watchKey() })
	return l.ctx
}

func (l *Lock) watchKey() {
	for l.ctx.Err() == nil {
		entry, revision, err := l.session.client.Get(l.ctx, l.key)
		if err == nil && entry.GetCreateRevision() != l.token {
			l.end(ErrLockLost)
		} else if err != nil || l.session.client.waitForChange(l.ctx, l.key, revision) != nil {
			pause(l.ctx)
		}
	}
}

func (l *Lock) dequeue(ctx context.Context) error {
	return l.session.client.Delete(WithRequestID(ctx, ""), l.key)
}

// Token returns the fencing token: each later holder has a greater one.
func (l *Lock) Token() uint64 { return l.token }

// Guard returns a condition for a transaction, which is true only while this lock is held.
func (l *Lock) Guard() *pb.Compare {
	return &pb.Compare{Keys: Key(l.key), Operand: &pb.Compare_CreateRevision{CreateRevision: int64(l.token)}}
}

// Release releases the lock. After an error the session keeps trying in the background. The end of the session
// releases the lock too, and ends this call.
func (l *Lock) Release(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(l.session.ctx, cancel)()

	// Not before the deletion, which may use the lock's own context.
	defer l.end(nil)
	err := l.dequeue(ctx)
	if err == nil || context.Cause(l.ctx) == ErrLockLost || !l.session.IsAlive() {
		return nil
	}
	go l.session.retry(l.dequeue)
	return err
}
