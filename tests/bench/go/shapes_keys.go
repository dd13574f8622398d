package main

// The shapes of single keys: small and large values, five masters, and long links.

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// The workers that are at the leader and at a follower.
const (
	atLeader   = 0
	atFollower = 1
)

// A keySet is keys with the numbers below count.
type keySet struct {
	prefix      string
	count, size int
}

// Its multiples visit all keys of a set, far apart.
const scatteringPrime = 7919

func (k keySet) scattered(number int) string { return key(k.prefix, number*scatteringPrime%k.count) }

// writer is a task that puts a hundred keys in one transaction. They are in this order, or with nil ascending.
func (k keySet) writer(s *system, order []int) task {
	return func(worker, txn int) error {
		keys := make([]string, keysPerTxn)
		for index := range keys {
			number := txn*keysPerTxn + index
			if order != nil {
				number = order[number%len(order)]
			}
			keys[index] = key(k.prefix, number)
		}
		return s.store(worker).putAll(keys, k.size)
	}
}

// So many transactions in flight keep both systems busy.
const fillWorkers = 8

func (k keySet) write(s *system, order []int) keySet {
	prepared(counted(fillWorkers, k.count/keysPerTxn, k.writer(s, order)))
	return k
}

func filledKeys(count, size int) func(*system) keySet {
	return once(func(s *system) keySet { return keySet{newPrefix(), sizedKeys(count), size}.write(s, nil) })
}

func putNew(s *system) task {
	prefix := newPrefix()
	return func(worker, number int) error { return s.store(worker).put(key(prefix, number), valueBytes) }
}

func getAny(keys func(*system) keySet) func(*system) task {
	return func(s *system) task {
		k := keys(s)
		return func(worker, number int) error { return s.store(worker).get(k.scattered(number)) }
	}
}

// at sends all operations through one worker's connection.
func at(worker int, prepare func(*system) task) func(*system) task {
	return func(s *system) task {
		operation := prepare(s)
		return func(_, number int) error { return operation(worker, number) }
	}
}

func smallShapes() (all []shape) {
	keys := filledKeys(10_000, valueBytes)
	for _, clients := range []int{1, 2, 8, 64, 1000} {
		all = append(all, busy("put", clients, putNew), busy("get", clients, getAny(keys)))
	}
	all = append(all, busy("put at a follower", 1, at(atFollower, putNew)), busy("get at a follower", 1, at(atFollower, getAny(keys))))
	for _, clients := range []int{1, 64} {
		all = append(all, busy("serializable get", clients, func(s *system) task {
			k := keys(s)
			// Every member has applied the fill after this.
			s.findLeader()
			return func(worker, number int) error {
				return s.store(worker).read(&pb.RangeRequest{Key: []byte(k.scattered(number)), Serializable: true}, 1)
			}
		}))
	}
	for _, clients := range []int{8, 64} {
		all = append(all, compareAndPut(clients), busy("get, then put", clients, func(s *system) task {
			k := keys(s)
			return func(worker, number int) error {
				return errors.Join(s.store(worker).get(k.scattered(number)), s.store(worker).put(k.scattered(number), valueBytes))
			}
		}))
	}
	for _, perSecond := range []float64{200, 1000, 3000} {
		all = append(all, atRandom("put", perSecond, putNew))
	}
	return append(all, shape{name: "put x1 beside 500 a second at random", run: putBesideOthers})
}

func compareAndPut(clients int) shape {
	return busy("compare and put", clients, func(s *system) task {
		prefix := newPrefix()
		revisions := make([]int64, clients)
		return func(worker, _ int) error {
			own := key(prefix, worker)
			unchanged := &pb.Compare{Key: []byte(own), Target: pb.Compare_MOD, TargetUnion: &pb.Compare_ModRevision{ModRevision: revisions[worker]}}
			txn := &pb.TxnRequest{Compare: []*pb.Compare{unchanged}, Success: []*pb.RequestOp{putOperation(own, valueBytes)}}
			response, err := s.store(worker).Txn(background, txn)
			if err != nil {
				return err
			}
			revisions[worker] = response.Header.Revision
			return expectSuccess(response.Succeeded)
		}
	})
}

func expectSuccess(hasSucceeded bool) error {
	if !hasSucceeded {
		return errors.New("the transaction's condition did not hold")
	}
	return nil
}

// putBesideOthers has the latencies of the one client, and the CPU time of all puts.
func putBesideOthers(s *system) measurement {
	own := putNew(s)
	other := putNew(s)
	return s.measure(func() (result load) {
		others := openLoop(arrivals{500, true}, func(number int) error { return other(number, number) }, func() { result = timed(1, own) })
		result.operations += others.operations
		result.failures = append(result.failures, others.failures...)
		return result
	})
}

func largeShapes() (all []shape) {
	for _, row := range []struct{ kilobytes, clients int }{{4, 1}, {4, 64}, {100, 1}, {100, 16}, {1000, 1}, {1000, 8}} {
		size := row.kilobytes * 1000
		keys := once(func(s *system) keySet {
			k := keySet{newPrefix(), 8, size}
			prepared(counted(1, k.count, func(worker, number int) error { return s.store(worker).put(key(k.prefix, number), size) }))
			return k
		})
		all = append(all, putLarge(size, row.clients), busy(fmt.Sprintf("get %d kB", row.kilobytes), row.clients, getAny(keys)))
	}
	return all
}

func putLarge(size, clients int) shape {
	// Five runs of all rows then stay below etcd's quota of 2 GB.
	const bytesMax = 40_000_000
	return busyUpTo(fmt.Sprintf("put %d kB", size/1000), clients, sized(bytesMax/size), func(s *system) task {
		return func(worker, number int) error {
			return s.store(worker).put(key(fmt.Sprint("/", size, "/"), number%50), size)
		}
	})
}

func fiveMasterShapes() []shape {
	get := getAny(filledKeys(7000, valueBytes))
	return []shape{busy("put", 1, putNew), busy("put", 40, putNew), atRandom("put", 700, putNew), busy("get", 1, get), busy("get", 40, get)}
}

// In linkShapes, each client is near its member.
func linkShapes() []shape {
	get := getAny(filledKeys(100, valueBytes))
	return []shape{
		busy("put", 1, putNew),
		busy("put", 8, putNew),
		busy("put", 64, putNew),
		busy("put at a follower", 1, at(atFollower, putNew)),
		atRandom("put at the leader", 1000, at(atLeader, putNew)),
		atRandom("put at a follower", 1000, at(atFollower, putNew)),
		busy("get", 1, get),
		busy("get", 64, get),
		atRandom("get", 500, get),
		putLarge(1_000_000, 4),
	}
}

// relay passes connections on to an address, and delays both directions, until its listener is closed.
func relay(address string, delay time.Duration) net.Listener {
	listener := must(net.Listen("tcp", "127.0.0.1:0"))
	go func() {
		for {
			near, err := listener.Accept()
			if err != nil {
				return
			}
			far, err := net.Dial("tcp", address)
			if err != nil {
				// The member does not listen yet, and its peer will try again.
				near.Close()
				continue
			}
			go copyLate(far, near, delay)
			go copyLate(near, far, delay)
		}
	}()
	return listener
}

func copyLate(to, from net.Conn, delay time.Duration) {
	type piece struct {
		due   time.Time
		bytes []byte
	}
	// More than any load has in flight, so that the link has a delay and no limit.
	pieces := make(chan piece, 4096)
	defer close(pieces)
	go func() {
		defer to.Close()
		for p := range pieces {
			time.Sleep(time.Until(p.due))
			if _, err := to.Write(p.bytes); err != nil {
				from.Close()
			}
		}
	}()
	buffer := make([]byte, 256<<10)
	for {
		count, err := from.Read(buffer)
		if err != nil {
			return
		}
		pieces <- piece{time.Now().Add(delay), slices.Clone(buffer[:count])}
	}
}
