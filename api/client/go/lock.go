package client

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "trireme/client/triremev1"
)

// Lock is a held lock, or the leadership of an election. It lasts until Release, or until its session ends.
type Lock struct {
	session *Session
	key     string
	token   uint64
}

// Lock waits for a lock, until the context or the session ends. Locks are not reentrant.
func (s *Session) Lock(ctx context.Context, name string) (*Lock, error) {
	return s.Campaign(ctx, name, nil)
}

// Campaign waits to lead an election. Others see the value by Leader and Observe. Release the result to resign.
func (s *Session) Campaign(ctx context.Context, name string, value []byte) (*Lock, error) {
	if !s.IsAlive() {
		return nil, ErrSessionEnded
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.ctx, cancel)()

	id := rand.Text()
	lock := &Lock{session: s, key: fmt.Sprintf("%s/%x-%s", name, s.Lease(), id)}
	put := &pb.Op_Put{Put: &pb.PutOp{Key: []byte(lock.key), Value: value, Lease: s.Lease()}}
	enqueue := func(ctx context.Context) error {
		response, err := s.client.Txn(WithRequestID(ctx, id), &pb.TxnRequest{Then: []*pb.Op{{Op: put}}})
		lock.token = response.GetRevision()
		return err
	}

	err := enqueue(ctx)
	if unknown, isUnknown := errors.AsType[*OutcomeUnknownError](err); isUnknown {
		// The put could arrive after the deletion. Once its id has an outcome, it cannot be applied again.
		go s.retry(enqueue, lock.dequeue)
		err = unknown.Err
	} else if status.Code(err) == codes.NotFound {
		s.end()
	} else if err == nil {
		if err = lock.waitUntilFirst(ctx, name); err != nil {
			go s.retry(lock.dequeue)
		}
	}

	if !s.IsAlive() {
		return nil, ErrSessionEnded
	}
	if err != nil {
		return nil, err
	}
	return lock, nil
}

func (l *Lock) waitUntilFirst(ctx context.Context, name string) error {
	for leader, err := range l.session.client.Observe(ctx, name) {
		if err != nil {
			return err
		}
		if leader == nil || leader.CreateRevision > l.token {
			break
		}
		if string(leader.Key) == l.key {
			l.token = leader.CreateRevision
			return nil
		}
	}
	return ErrLockLost
}

func (l *Lock) dequeue(ctx context.Context) error {
	return l.session.client.Delete(WithRequestID(ctx, ""), l.key)
}

// Token returns the fencing token: each later holder has a greater one.
func (l *Lock) Token() uint64 { return l.token }

// Guard returns a condition for a transaction, which is true only while this lock is held.
func (l *Lock) Guard() *pb.Compare {
	return &pb.Compare{Keys: &pb.KeyRange{Start: []byte(l.key)}, Operand: &pb.Compare_CreateRevision{CreateRevision: int64(l.token)}}
}

// Release releases the lock. After an error the session keeps trying in the background. The end of the session
// releases the lock too, and ends this call.
func (l *Lock) Release(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(l.session.ctx, cancel)()

	err := l.dequeue(ctx)
	if err == nil || !l.session.IsAlive() {
		return nil
	}
	go l.session.retry(l.dequeue)
	return err
}
