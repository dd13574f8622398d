package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials"
)

const (
	// About the size of a Lease.
	valueBytes = 256
	// etcd allows 128.
	keysPerTxn = 100
)

var background = context.Background()

// A storeClient is one gRPC connection to one member, for etcd's API. It never repeats a request.
type storeClient struct {
	connection *grpc.ClientConn
	pb.KVClient
	pb.LeaseClient
}

func dialStore(address string) *storeClient {
	// gRPC's own pause of a second would be taken for a restarted member's.
	pauses := backoff.Config{BaseDelay: 50 * time.Millisecond, MaxDelay: 50 * time.Millisecond, Multiplier: 1}
	connection := must(grpc.NewClient(address, grpc.WithTransportCredentials(credentials.NewTLS(tlsConfig("admin/admin"))),
		grpc.WithNoProxy(), grpc.WithConnectParams(grpc.ConnectParams{Backoff: pauses, MinConnectTimeout: requestTimeout}),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(math.MaxInt32)), grpc.WithUnaryInterceptor(cancelWhenLate)))
	return &storeClient{connection, pb.NewKVClient(connection), pb.NewLeaseClient(connection)}
}

// cancelWhenLate limits a call without a deadline, which the server would receive and time too.
func cancelWhenLate(ctx context.Context, method string, request, response any, connection *grpc.ClientConn,
	invoke grpc.UnaryInvoker, options ...grpc.CallOption) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer time.AfterFunc(requestTimeout, cancel).Stop()
	return invoke(ctx, method, request, response, connection, options...)
}

func (c *storeClient) close() { check(c.connection.Close()) }

// It is far larger than a block or a window of any compression.
var randomPool = sync.OnceValue(func() []byte {
	pool := make([]byte, 32*mebibyte)
	must(rand.NewChaCha8([32]byte{}).Read(pool))
	return pool
})

// randomValue does not compress.
func randomValue(size int) []byte {
	start := rand.IntN(len(randomPool()) - size)
	return randomPool()[start : start+size]
}

func key(prefix string, number int) string { return fmt.Sprintf("%s%08d", prefix, number) }

// prefixEnd takes a prefix that ends with a slash.
func prefixEnd(prefix string) []byte { return []byte(prefix[:len(prefix)-1] + "0") }

func prefixRange(prefix string) *pb.RangeRequest {
	return &pb.RangeRequest{Key: []byte(prefix), RangeEnd: prefixEnd(prefix)}
}

func putOperation(key string, size int) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte(key), Value: randomValue(size)}}}
}

func (c *storeClient) put(key string, size int) error {
	return errorOf(c.Put(background, &pb.PutRequest{Key: []byte(key), Value: randomValue(size)}))
}

// putAll writes keys in one transaction.
func (c *storeClient) putAll(keys []string, size int) error {
	txn := &pb.TxnRequest{}
	for _, key := range keys {
		txn.Success = append(txn.Success, putOperation(key, size))
	}
	return errorOf(c.Txn(background, txn))
}

// read fails unless it gets so many keys.
func (c *storeClient) read(request *pb.RangeRequest, keys int) error {
	response, err := c.Range(background, request)
	return cmp.Or(err, expectCount(len(response.GetKvs()), keys))
}

func expectCount(count, expected int) error {
	if count != expected {
		return fmt.Errorf("got %d items, not %d", count, expected)
	}
	return nil
}

// get is linearizable, and the key must exist.
func (c *storeClient) get(key string) error { return c.read(&pb.RangeRequest{Key: []byte(key)}, 1) }

func (c *storeClient) count(prefix string) (int, error) {
	request := prefixRange(prefix)
	request.CountOnly = true
	response, err := c.Range(background, request)
	return int(response.GetCount()), err
}

// revision is a linearizable read.
func (c *storeClient) revision() (int64, error) {
	response, err := c.Range(background, &pb.RangeRequest{Key: []byte("absent")})
	return response.GetHeader().GetRevision(), err
}

func (c *storeClient) status() (*pb.StatusResponse, error) {
	return pb.NewMaintenanceClient(c.connection).Status(background, &pb.StatusRequest{})
}

// An eventCounter counts the events of many watches. The first watch that fails ends them all, and is the cause of its context.
type eventCounter struct {
	ctx      context.Context
	fail     context.CancelCauseFunc
	count    atomic.Int64
	progress chan struct{}
	// If it is set, it gets the key of each event of etcd's API.
	observe func(key []byte)
}

func newEventCounter() *eventCounter {
	e := &eventCounter{progress: make(chan struct{}, 1)}
	e.ctx, e.fail = context.WithCancelCause(background)
	return e
}

func (e *eventCounter) close() { e.fail(nil) }

func (e *eventCounter) add(events int) {
	e.count.Add(int64(events))
	select {
	case e.progress <- struct{}{}:
	default:
	}
}

// await waits until there have been so many events in all.
func (e *eventCounter) await(events int) error {
	for e.count.Load() < int64(events) {
		select {
		case <-e.progress:
		case <-e.ctx.Done():
			return context.Cause(e.ctx)
		case <-time.After(requestTimeout):
			return fmt.Errorf("only %d of %d events, and none for %v", e.count.Load(), events, requestTimeout)
		}
	}
	return nil
}

// watch opens one stream, and returns when its watches exist.
func (c *storeClient) watch(events *eventCounter, requests ...*pb.WatchCreateRequest) error {
	stream, err := pb.NewWatchClient(c.connection).Watch(events.ctx)
	if err != nil {
		return err
	}
	created := make(chan struct{}, len(requests))
	go func() { events.fail(receiveEvents(stream, events, created)) }()
	for _, request := range requests {
		if err := stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: request}}); err != nil {
			return err
		}
	}
	for range requests {
		select {
		case <-created:
		case <-events.ctx.Done():
			return context.Cause(events.ctx)
		}
	}
	return nil
}

// watchUntil opens one stream, and returns when there have been so many events.
func (c *storeClient) watchUntil(events *eventCounter, count int, requests ...*pb.WatchCreateRequest) error {
	if err := c.watch(events, requests...); err != nil {
		return err
	}
	return events.await(count)
}

func receiveEvents(stream pb.Watch_WatchClient, events *eventCounter, created chan<- struct{}) error {
	for {
		response, err := stream.Recv()
		if err != nil {
			return err
		}
		if response.Canceled {
			return errors.New("the server canceled a watch: " + response.String())
		}
		if response.Created {
			created <- struct{}{}
		}
		if events.observe != nil {
			for _, event := range response.Events {
				events.observe(event.Kv.Key)
			}
		}
		events.add(len(response.Events))
	}
}
