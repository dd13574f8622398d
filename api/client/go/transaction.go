package client

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "trireme/client/triremev1"
)

// The longest pause after the first conflict: about one commit. It doubles with each further one.
const firstConflictPause = 5 * time.Millisecond

// Transact writes objects and keys, all or none, if the conditions hold. Check the response's Succeeded. A *WriteError
// names a write that was refused.
func (c *Client) Transact(ctx context.Context, request *pb.TransactRequest) (*pb.TransactResponse, error) {
	send := write[pb.TransactResponse]
	if len(request.Writes) == 0 || request.DryRun {
		send = read[pb.TransactResponse]
	}
	return send(ctx, c, "Objects/Transact", request)
}

// Tx is one run of the function of Atomically. It reads each key and object once, and keeps its writes for the commit.
// It is not safe for concurrent use.
type Tx struct {
	ctx     context.Context
	client  *Client
	entries map[string]*pb.Entry
	objects map[objectName]*pb.Object
	// They hold while all that was read is unchanged.
	reads  []pb.Condition
	writes []*pb.Write
	// The first failure of a read. A run that has ignored one must not commit.
	err error
}

type objectName struct{ apiVersion, resource, namespace, name string }

// Atomically runs decide until its writes commit with all that it has read unchanged, and returns the revision. It
// returns ErrGuardFailed if a guard does not hold. decide can run several times, so it should have no other effects.
// An error of decide is returned only if its reads still hold: else it may stem from reads of different moments.
func (c *Client) Atomically(ctx context.Context, decide func(*Tx) error, guards ...pb.Condition) (uint64, error) {
	ctx, cancel := context.WithTimeout(WithRequestID(ctx, ""), c.config.Timeout)
	defer cancel()
	for longestPause := firstConflictPause; ; longestPause = min(2*longestPause, pauseMax) {
		tx := &Tx{ctx: ctx, client: c, entries: map[string]*pb.Entry{}, objects: map[objectName]*pb.Object{}}
		if response, err := tx.attempt(decide, guards); err != nil {
			return 0, err
		} else if response.Succeeded {
			return response.Revision, nil
		}
		if len(guards) > 0 {
			if response, err := tx.transact(guards, nil); err != nil {
				return 0, err
			} else if !response.Succeeded {
				return 0, ErrGuardFailed
			}
		}
		sleep(ctx, rand.N(longestPause))
	}
}

// attempt runs decide and commits. After an error of either, it checks the guards and the reads alone.
func (tx *Tx) attempt(decide func(*Tx) error, guards []pb.Condition) (*pb.TransactResponse, error) {
	failure := decide(tx)
	if failure == nil {
		failure = tx.err
	}
	conditions := slices.Concat(guards, tx.reads)
	if failure == nil {
		response, err := tx.transact(conditions, tx.writes)
		if err == nil || errors.As(err, new(*OutcomeUnknownError)) {
			return response, err
		}
		failure = err
	}

	response, err := tx.transact(conditions, nil)
	if err == nil && response.Succeeded {
		return nil, failure
	}
	return response, err
}

func (tx *Tx) transact(conditions []pb.Condition, writes []*pb.Write) (*pb.TransactResponse, error) {
	request := &pb.TransactRequest{Writes: writes}
	for _, condition := range conditions {
		condition.AddTo(request)
	}
	return tx.client.Transact(tx.ctx, request)
}

// Get returns the entry of a key after this run's own writes, or nil. An entry that the run has put has no revisions.
func (tx *Tx) Get(key string) (*pb.Entry, error) {
	for _, write := range slices.Backward(tx.writes) {
		if put := write.GetPut(); put != nil && string(put.Key) == key {
			return &pb.Entry{Key: put.Key, Value: put.Value, Lease: put.Lease}, nil
		}
		if keys := write.GetDeleteKeys().GetKeys(); keys != nil && contains(keys, []byte(key)) {
			return nil, nil
		}
	}

	if _, wasRead := tx.entries[key]; !wasRead {
		entry, _, err := tx.client.Get(tx.ctx, key)
		if err != nil {
			return nil, tx.fail(err)
		}
		tx.entries[key] = entry
		tx.reads = append(tx.reads, KeyRevision(key, entry.GetModRevision()))
	}
	return tx.entries[key], nil
}

// GetObject decodes an object, as it is before this run's writes, with json.Unmarshal. It reports whether it exists.
func (tx *Tx) GetObject(target *pb.ObjectRef, into any) (bool, error) {
	if target.Subresource != "" && target.Subresource != "status" {
		return false, tx.fail(status.Error(codes.InvalidArgument, "a transaction reads whole objects: leave the subresource out"))
	}
	name := objectName{target.ApiVersion, target.Resource, target.Namespace, target.Name}
	if _, wasRead := tx.objects[name]; !wasRead {
		whole := Ref(name.apiVersion, name.resource, name.namespace, name.name)
		object, err := tx.client.GetObject(tx.ctx, &pb.GetObjectRequest{Target: whole})
		switch {
		case err == nil:
			tx.reads = append(tx.reads, ObjectVersion(whole, object.ResourceVersion))
		case status.Code(err) == codes.NotFound:
			tx.reads = append(tx.reads, ObjectAbsent(whole))
		default:
			return false, tx.fail(err)
		}
		tx.objects[name] = object
	}

	if object := tx.objects[name]; object != nil {
		return true, json.Unmarshal(object.Json, into)
	}
	return false, nil
}

// Write adds writes. The last write of a key counts; an object can have only one.
func (tx *Tx) Write(writes ...*pb.Write) {
	for _, write := range writes {
		if key := singleKey(write); len(key) > 0 {
			tx.writes = slices.DeleteFunc(tx.writes, func(earlier *pb.Write) bool { return bytes.Equal(singleKey(earlier), key) })
		}
		tx.writes = append(tx.writes, write)
	}
}

func (tx *Tx) fail(err error) error {
	if tx.err == nil {
		tx.err = err
	}
	return err
}

// singleKey is empty for a write of a range or an object.
func singleKey(write *pb.Write) []byte {
	if keys := write.GetDeleteKeys().GetKeys(); keys != nil && keys.End == nil {
		return keys.Start
	}
	return write.GetPut().GetKey()
}

func contains(keys *pb.KeyRange, key []byte) bool {
	switch {
	case keys.GetPrefix():
		return bytes.HasPrefix(key, keys.Start)
	case keys.GetToLast():
		return bytes.Compare(key, keys.Start) >= 0
	case keys.GetBefore() != nil:
		return bytes.Compare(key, keys.Start) >= 0 && bytes.Compare(key, keys.GetBefore()) < 0
	}
	return bytes.Equal(key, keys.Start)
}
