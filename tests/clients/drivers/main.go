// This program runs the commands of tests/clients/driver.py with the Go library.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"os"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	client "git.invalid/trireme.git/api/client/go"
	pb "git.invalid/trireme.git/api/client/go/triremev1"
)

type driver struct {
	client     *client.Client
	session    *client.Session
	lock       *client.Lock
	nextLeader func() (*pb.Entry, error, bool)
	nextEvent  func() (*pb.Event, error, bool)
	view       func(context.Context, uint64) (string, error)
	changes    func() (string, error)
	reports    chan string
	stopLead   func()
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
	case "count":
		entries, _, err := d.client.List(ctx, name)
		return len(entries), err
	case "watch":
		after, _ := strconv.ParseUint(argument, 10, 64)
		for event, err := range d.client.WatchKey(ctx, name, after) {
			return event.GetEntry().GetModRevision(), err
		}
	case "follow":
		after, _ := strconv.ParseUint(argument, 10, 64)
		d.nextEvent, _ = iter.Pull2(d.client.WatchKey(context.Background(), name, after))
	case "events":
		count, _ := strconv.Atoi(name)
		var revisions []string
		for range count {
			event, err, _ := d.nextEvent()
			if err != nil {
				return nil, err
			}
			revisions = append(revisions, fmt.Sprint(event.Entry.ModRevision))
		}
		return strings.Join(revisions, ","), nil
	case "create":
		body := fmt.Sprintf(`{"metadata": {"name": %q}, "spec": {"ports": [{"port": 80}]}}`, argument)
		target := &pb.ObjectRef{ApiVersion: "v1", Resource: name, Namespace: "default"}
		_, err = d.client.CreateObject(ctx, &pb.WriteObjectRequest{Target: target, Json: []byte(body)})
	case "has-master":
		return d.client.HasMaster(), nil
	case "outage":
		err = d.client.WaitForOutage(ctx)
	case "master":
		err = d.client.WaitForMaster(ctx)
	case "last-error":
		if err := d.session.Err(); err != nil && err != client.ErrSessionEnded {
			return err.Error(), nil
		}
		return "none", nil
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
	default:
		return d.runRecipe(ctx, command, name, argument)
	}
	return "ok", err
}

func describe(result any, err error) any {
	var failed *client.WriteError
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
	case errors.Is(err, client.ErrGuardFailed):
		return "guard-failed"
	case errors.Is(err, errEmpty):
		return "empty"
	case errors.As(err, &failed):
		return fmt.Sprintf("write-%d:%d", failed.Index, status.Code(err))
	case status.Code(err) == codes.Unimplemented:
		return "unimplemented"
	}
	return fmt.Sprintf("error: %q", err)
}

func main() {
	slog.SetLogLoggerLevel(slog.LevelDebug)
	var d driver
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		words := strings.Split(lines.Text(), " ")
		timeout, _ := time.ParseDuration(words[0] + "s")
		ctx, cancel := context.WithTimeout(context.Background(), timeout)
		fmt.Println(describe(d.run(ctx, words[1], words[2], words[3])))
		cancel()
	}
}
