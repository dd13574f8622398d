package main

// The shapes of leases and watches.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// Longer than any run.
const longTTLSeconds = 24 * 60 * 60

func (c *storeClient) grant(ttlSeconds int64) (int64, error) {
	lease, err := c.LeaseGrant(background, &pb.LeaseGrantRequest{TTL: ttlSeconds})
	return lease.GetID(), err
}

func leaseShapes() []shape {
	leases := once(func(s *system) []int64 {
		ids := make([]int64, sized(20_000))
		prepared(counted(4*workers, len(ids), func(worker, number int) (err error) {
			ids[number], err = s.store(worker).grant(longTTLSeconds)
			return err
		}))
		return ids
	})
	return []shape{
		{name: "2,000 expire together (a lease; latencies after their time)", run: expireLeases},
		keepAlive(leases, 1, 1),
		keepAlive(leases, 64, 1),
		keepAlive(leases, 6, 500),
		busy("time to live", 8, func(s *system) task {
			ids := leases(s)
			return func(worker, number int) error {
				lease, err := s.store(worker).LeaseTimeToLive(background, &pb.LeaseTimeToLiveRequest{ID: ids[number%len(ids)]})
				return cmp.Or(err, expectAlive(lease.GetTTL()))
			}
		}),
		busy("grant and revoke among 20,000", 1, func(s *system) task {
			leases(s)
			return func(worker, _ int) error {
				id, err := s.store(worker).grant(longTTLSeconds)
				return errors.Join(err, errorOf(s.store(worker).LeaseRevoke(background, &pb.LeaseRevokeRequest{ID: id})))
			}
		}),
		busy("grant", 64, func(s *system) task {
			return func(worker, _ int) error { return errorOf(s.store(worker).grant(longTTLSeconds)) }
		}),
	}
}

func expectAlive(ttlSeconds int64) error {
	if ttlSeconds <= 0 {
		return errors.New("a lease is gone")
	}
	return nil
}

func keepAlive(leases func(*system) []int64, clients, atOnce int) shape {
	return shape{name: fmt.Sprintf("keep-alive, %d at a time (a lease) x%d", atOnce, clients), run: func(s *system) measurement {
		ids := leases(s)
		ctx, closeStreams := context.WithCancel(background)
		defer closeStreams()
		streams := make([]pb.Lease_LeaseKeepAliveClient, clients)
		for worker := range streams {
			streams[worker] = must(s.store(worker).LeaseKeepAlive(ctx))
		}
		renew := func(worker, number int) error {
			for index := range atOnce {
				if err := streams[worker].Send(&pb.LeaseKeepAliveRequest{ID: ids[(number*atOnce+index)%len(ids)]}); err != nil {
					return err
				}
			}
			for range atOnce {
				lease, err := streams[worker].Recv()
				if err = cmp.Or(err, expectAlive(lease.GetTTL())); err != nil {
					return err
				}
			}
			return nil
		}
		return s.measure(func() load { return timed(clients, renew).times(atOnce) })
	}}
}

// expireLeases grants leases with a key each as fast as it can, and watches the keys go.
func expireLeases(s *system) measurement {
	// Several times as long as the grants take.
	const ttlSeconds = 3
	prefix := newPrefix()
	count := sized(2000)
	var dueByKey sync.Map
	var lateness recorder
	events := newEventCounter()
	defer events.close()
	events.observe = func(key []byte) {
		due, _ := dueByKey.Load(string(key))
		lateness.record(due.(time.Time), nil)
	}
	onlyDeletions := []pb.WatchCreateRequest_FilterType{pb.WatchCreateRequest_NOPUT}
	check(s.store(atLeader).watch(events, &pb.WatchCreateRequest{Key: []byte(prefix), RangeEnd: prefixEnd(prefix), Filters: onlyDeletions}))

	firstDue := time.Now().Add(ttlSeconds * time.Second)
	grants := counted(4*workers, count, func(worker, number int) error {
		dueByKey.Store(key(prefix, number), time.Now().Add(ttlSeconds*time.Second))
		id, err := s.store(worker).grant(ttlSeconds)
		return errors.Join(err, errorOf(s.store(worker).Put(background, &pb.PutRequest{Key: []byte(key(prefix, number)), Lease: id})))
	})
	// The measurement leaves out most of the wait, but needs a moment to begin.
	time.Sleep(time.Until(firstDue) - time.Second/2)

	return s.measure(func() load {
		// On a slow machine, some have expired by now.
		expired := int(events.count.Load())
		err := events.await(grants.operations)
		lateness.lock.Lock()
		defer lateness.lock.Unlock()
		result := load{max(1, grants.operations-expired), lateness.latencies, time.Since(firstDue).Seconds(), grants.failures}
		return result.failedBy(err)
	})
}

func watchShapes() []shape {
	return []shape{
		putUntilEvent("the leader", atLeader),
		putUntilEvent("a follower", atFollower),
		fanOut(100, 10, 16, 300),
		fanOut(1000, 1, 1, 60),
		busy("open and close a watch", 8, func(s *system) task {
			return func(worker, number int) error {
				events := newEventCounter()
				defer events.close()
				return s.store(worker).watch(events, &pb.WatchCreateRequest{Key: []byte(key("/absent/", number))})
			}
		}),
		// Each closed connection keeps its port for a minute.
		busyUpTo("connect and get", 4, 3000, func(s *system) task {
			return func(worker, _ int) error {
				store := dialStore(storeAddress(s.member(worker)))
				defer store.close()
				return errorOf(store.revision())
			}
		}),
	}
}

// putUntilEvent writes at the leader, and does not wait for the put's own response.
func putUntilEvent(place string, watcher int) shape {
	return shape{name: "put until its event at " + place, run: func(s *system) measurement {
		watched := newPrefix()
		events := newEventCounter()
		defer events.close()
		check(s.store(watcher).watch(events, &pb.WatchCreateRequest{Key: []byte(watched)}))
		return s.measure(func() load {
			var puts sync.WaitGroup
			result := timed(1, func(_, number int) error {
				puts.Go(func() {
					if err := s.store(atLeader).put(watched, valueBytes); err != nil {
						events.fail(err)
					}
				})
				return events.await(number + 1)
			})
			puts.Wait()
			return result.failedBy(context.Cause(events.ctx))
		})
	}}
}

// fanOut has the latencies of the puts.
func fanOut(streams, watchesPerStream, writers, puts int) shape {
	name := fmt.Sprintf("fan-out to %d streams of %d (an event) x%d", streams, watchesPerStream, writers)
	return shape{name: name, run: func(s *system) measurement {
		prefix := newPrefix()
		events := newEventCounter()
		defer events.close()
		requests := slices.Repeat([]*pb.WatchCreateRequest{{Key: []byte(prefix), RangeEnd: prefixEnd(prefix)}}, watchesPerStream)
		prepared(counted(workers, sized(streams), func(_, stream int) error { return s.store(stream).watch(events, requests...) }))
		return s.measure(func() load {
			written := counted(writers, sized(puts), func(worker, number int) error { return s.store(worker).put(key(prefix, number), valueBytes) })
			return events.delivery(written, sized(streams)*watchesPerStream)
		})
	}}
}

// delivery waits for the events of writes at so many watches, and counts these as the operations.
func (e *eventCounter) delivery(writes load, watches int) load {
	result := writes.times(watches)
	// The rate is that of the whole measurement.
	result.seconds = 0
	return result.failedBy(e.await(result.operations))
}
