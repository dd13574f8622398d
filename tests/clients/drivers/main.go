// This program runs the commands of tests/clients/driver.py with the Go library.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"iter"
	"os"
	"strconv"
	"strings"
	"time"

	client "git.invalid/trireme.git/api/client/go"
	pb "git.invalid/trireme.git/api/client/go/triremev1"
)

type driver struct {
	client     *client.Client
	session    *client.Session
	lock       *client.Lock
	nextLeader func() (*pb.Entry, error, bool)
}

func valueOf(leader *pb.Entry, err error) (any, error) {
	if leader == nil {
		return "none", err
	}
	return string(leader.Value), err
}

func (d *driver) run(ctx context.Context, command, name, argument string) (result any, err error) {
	switch command {
	case "connect":
		d.client, err = client.Connect()
	case "put":
		return d.client.Put(client.WithRequestID(ctx, argument), name, nil)
	case "version":
		entry, _, err := d.client.Get(ctx, name)
		return entry.GetVersion(), err
	case "watch":
		after, _ := strconv.ParseUint(argument, 10, 64)
		for event, err := range d.client.WatchKey(ctx, name, after) {
			return event.GetEntry().GetModRevision(), err
		}
	case "session":
		ttl, _ := time.ParseDuration(name + "s")
		if d.session, err = d.client.NewSession(ctx, ttl); err == nil {
			return d.session.Lease(), nil
		}
	case "alive":
		return d.session.IsAlive(), nil
	case "wait":
		select {
		case <-d.session.Context().Done():
		case <-ctx.Done():
			err = ctx.Err()
		}
	case "close":
		d.session.Close()
	case "lock":
		lock, err := d.session.Campaign(ctx, name, []byte(argument))
		if err != nil {
			return nil, err
		}
		d.lock = lock
		return lock.Token(), nil
	case "try-lock":
		lock, err := d.session.TryLock(ctx, name)
		if err != nil {
			return nil, err
		}
		d.lock = lock
		return lock.Token(), nil
	case "lost":
		select {
		case <-d.lock.Context().Done():
		case <-ctx.Done():
			err = ctx.Err()
		}
	case "guarded-put":
		put := &pb.Op_Put{Put: &pb.PutOp{Key: []byte(name), Value: []byte(argument)}}
		response, err := d.client.Txn(ctx, &pb.TxnRequest{Compares: []*pb.Compare{d.lock.Guard()}, Then: []*pb.Op{{Op: put}}})
		return response.GetSucceeded(), err
	case "release":
		err = d.lock.Release(ctx)
	case "observe":
		d.nextLeader, _ = iter.Pull2(d.client.Observe(context.Background(), name))
	case "leader":
		return valueOf(d.client.Leader(ctx, name))
	case "next-leader":
		leader, err, _ := d.nextLeader()
		return valueOf(leader, err)
	}
	return "ok", err
}

func describe(result any, err error) any {
	switch {
	case err == nil:
		return result
	case errors.As(err, new(*client.OutcomeUnknownError)):
		return "unknown"
	case errors.Is(err, client.ErrUntrustedServer):
		return "untrusted"
	case errors.Is(err, client.ErrNotSent):
		return "not-sent"
	case errors.Is(err, context.DeadlineExceeded):
		return "gave-up"
	case errors.Is(err, client.ErrSessionEnded):
		return "session-ended"
	case errors.Is(err, client.ErrLocked):
		return "held"
	case errors.Is(err, client.ErrLockLost):
		return "lock-lost"
	}
	return fmt.Sprintf("error: %q", err)
}

func main() {
	var d driver
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		words := strings.Split(lines.Text(), " ")
		timeout, _ := time.ParseDuration(words[0] + "s")
		ctx, cancel := context.WithTimeout(context.Background(), timeout)
		fmt.Println(describe(d.run(ctx, words[1], words[2], words[3])))
		cancel()
	}
}
