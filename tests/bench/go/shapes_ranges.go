package main

// The shapes of many keys: ranges, old revisions, and a store of a million.

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"sync"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
)

// kubectl's.
const pageSize = 500

// shuffled is the same for both systems.
func shuffled(count int) []int { return rand.New(rand.NewPCG(1, 2)).Perm(count) }

// A version is keys at a revision, or with 0 at the latest.
type version struct {
	keySet
	revision int64
}

func latest(keys func(*system) keySet) func(*system) version {
	return func(s *system) version { return version{keySet: keys(s)} }
}

func (v version) all() *pb.RangeRequest {
	request := prefixRange(v.prefix)
	request.Revision = v.revision
	return request
}

// readAll reads the whole range with options, of which a limit of 0 is none.
func readAll(keys func(*system) version, options *pb.RangeRequest) func(*system) task {
	return func(s *system) task {
		v := keys(s)
		request := v.all()
		proto.Merge(request, options)
		expected := min(v.count, cmp.Or(int(options.GetLimit()), v.count))
		return func(worker, _ int) error { return s.store(worker).read(request, expected) }
	}
}

// readSome reads so many neighbors.
func readSome(keys func(*system) version, count int) func(*system) task {
	return func(s *system) task {
		v := keys(s)
		return func(worker, number int) error {
			first := number * scatteringPrime % (v.count - count + 1)
			request := &pb.RangeRequest{Key: []byte(key(v.prefix, first)), Revision: v.revision}
			if count > 1 {
				request.RangeEnd = []byte(key(v.prefix, first+count))
			}
			return s.store(worker).read(request, count)
		}
	}
}

func countAll(keys func(*system) keySet) func(*system) task {
	return func(s *system) task {
		k := keys(s)
		return func(worker, _ int) error {
			count, err := s.store(worker).count(k.prefix)
			return cmp.Or(err, expectCount(count, k.count))
		}
	}
}

// readInPages reads all pages at the revision of the first, as kube-apiserver does.
func readInPages(keys func(*system) version) func(*system) task {
	return func(s *system) task {
		k := keys(s)
		return func(worker, _ int) error {
			request := k.all()
			request.Limit = pageSize
			for count := 0; ; {
				page, err := s.store(worker).Range(background, request)
				if err != nil {
					return err
				}
				if count += len(page.Kvs); !page.More {
					return expectCount(count, k.count)
				}
				request.Key = append(page.Kvs[len(page.Kvs)-1].Key, 0)
				request.Revision = cmp.Or(request.Revision, page.Header.Revision)
			}
		}
	}
}

// readFirstPages reads at ever another revision of the first third of the keys' overwriting, because Trireme keeps a revision's count.
func readFirstPages(keys func(*system) version) func(*system) task {
	return func(s *system) task {
		v := keys(s)
		return func(worker, _ int) error {
			request := v.all()
			request.Limit = pageSize
			request.Revision += int64(unique() % (1 + v.count/keysPerTxn/3))
			return s.store(worker).read(request, min(v.count, pageSize))
		}
	}
}

func rangeShapes() []shape {
	keys := filledKeys(100_000, valueBytes)
	now := latest(keys)
	whole := busy("all of 100,000", 1, readAll(now, nil))
	paged := busy("all in pages of 500", 1, readInPages(now))
	return []shape{
		busy("100 keys", 8, readSome(now, 100)),
		whole,
		paged,
		{name: "all in pages of 500, beside one read", run: paged.run, baseline: whole.run},
		busy("all, keys only", 1, readAll(now, &pb.RangeRequest{KeysOnly: true})),
		busy("count of all", 1, countAll(keys)),
		busy("first 10", 1, readAll(now, &pb.RangeRequest{Limit: 10})),
		busy("first 500", 1, readAll(now, &pb.RangeRequest{Limit: pageSize})),
		busy("last 10", 1, readAll(now, &pb.RangeRequest{Limit: 10, SortOrder: pb.RangeRequest_DESCEND})),
		busy("newest 10", 1, readAll(now, &pb.RangeRequest{Limit: 10, SortOrder: pb.RangeRequest_DESCEND, SortTarget: pb.RangeRequest_MOD})),
		{name: "delete a prefix of 30,000 (a key)", run: func(s *system) measurement {
			k := filledKeys(30_000, valueBytes)(s)
			return s.measure(func() load {
				response, err := s.store(atLeader).DeleteRange(background, &pb.DeleteRangeRequest{Key: []byte(k.prefix), RangeEnd: prefixEnd(k.prefix)})
				return batch(k.count, cmp.Or(err, expectCount(int(response.GetDeleted()), k.count)))
			})
		}},
		busy("fill by transactions of 100 (a key)", fillWorkers, func(s *system) task {
			return keySet{prefix: newPrefix(), size: valueBytes}.writer(s, nil)
		}).perItem(keysPerTxn),
	}
}

// The later rows of historyShapes add to the history that the earlier ones read.
func historyShapes() []shape {
	keys := filledKeys(30_000, valueBytes)
	overwrite := func(s *system, order []int) version {
		old := version{keys(s), must(s.store(atLeader).revision())}
		old.write(s, order)
		return old
	}
	// Each key has one later version, and these are in a random order.
	// Watches get a new history for each run, because Trireme keeps the keys of one that it has scanned.
	fresh := func(s *system) version { return overwrite(s, shuffled(keys(s).count)) }
	old := once(fresh)
	oldAtRandom := once(func(s *system) version {
		old(s)
		return overwrite(s, nil)
	})
	whole := busy("old range of 30,000", 1, readAll(old, nil))
	paged := busy("old range in pages of 500", 1, readInPages(old))
	return []shape{
		busy("old get", 8, readSome(old, 1)),
		busy("old range of 100", 8, readSome(old, 100)),
		busy("old first 500", 1, readFirstPages(old)),
		whole,
		paged,
		{name: "old range in pages of 500, beside one read", run: paged.run, baseline: whole.run},
		{name: "one watch catches up on 30,000 changes (an event)", run: func(s *system) measurement {
			v := fresh(s)
			events := newEventCounter()
			defer events.close()
			request := &pb.WatchCreateRequest{Key: []byte(v.prefix), RangeEnd: prefixEnd(v.prefix), StartRevision: v.revision + 1}
			return s.measure(func() load { return batch(v.count, s.store(atLeader).watchUntil(events, v.count, request)) })
		}},
		resumeWatches(fresh, 1),
		resumeWatches(fresh, 10),
		resumeWatchesBesideWriter(fresh),
		busy("old range of 30,000, written at random", 1, readAll(oldAtRandom, nil)),
		busy("update at random by transactions of 100 (a key)", fillWorkers, func(s *system) task {
			return keys(s).writer(s, shuffled(keys(s).count))
		}).perItem(keysPerTxn),
		{name: "compact (a version)", run: func(s *system) measurement {
			k := keys(s)
			check(compact(s))
			k.write(s, shuffled(k.count))
			return s.measure(func() load { return batch(k.count, compact(s)) })
		}},
	}
}

// compact first writes a key, because a revision can be compacted only once.
func compact(s *system) error {
	written, err := s.store(atLeader).Put(background, &pb.PutRequest{Key: []byte("/compacted")})
	if err != nil {
		return err
	}
	return errorOf(s.store(atLeader).Compact(background, &pb.CompactionRequest{Revision: written.Header.Revision, Physical: true}))
}

// resumptions are watches of one key each, whose only events are the last of the history.
func resumptions(old version, count int) (requests []*pb.WatchCreateRequest) {
	for _, number := range shuffled(old.count)[old.count-count:] {
		requests = append(requests, &pb.WatchCreateRequest{Key: []byte(key(old.prefix, number)), StartRevision: old.revision + 1})
	}
	return requests
}

func resumeWatches(old func(*system) version, count int) shape {
	name := fmt.Sprintf("watches of one key resume 30,000 changes back, %d at once (a watch)", count)
	return shape{name: name, run: func(s *system) measurement {
		requests := resumptions(old(s), count)
		events := newEventCounter()
		defer events.close()
		return s.measure(func() load { return batch(count, s.store(atLeader).watchUntil(events, count, requests...)) })
	}}
}

// resumeWatchesBesideWriter spreads the watches over streams and members. The latencies are the writer's.
func resumeWatchesBesideWriter(old func(*system) version) shape {
	const watchesPerStream = 10
	return shape{name: "1,000 watches resume (a watch; latencies of a writer beside them)", run: func(s *system) measurement {
		streams := sized(1000 / watchesPerStream)
		requests := resumptions(old(s), streams*watchesPerStream)
		events := newEventCounter()
		defer events.close()
		put := putNew(s)
		return s.measure(func() (result load) {
			// A low fixed rate, so that a stall counts for its whole length and the puts add little CPU time.
			writes := openLoop(arrivals{perSecond: 100}, func(number int) error { return put(atLeader, number) }, func() {
				opened := counted(streams, streams, func(_, stream int) error {
					return s.store(stream).watch(events, requests[stream*watchesPerStream:][:watchesPerStream]...)
				})
				err := cmp.Or(opened.failures...)
				if err == nil {
					err = events.await(len(requests))
				}
				result = batch(len(requests), err)
			})
			writes.operations = result.operations
			writes.failures = append(writes.failures, result.failures...)
			return writes
		})
	}}
}

func millionKeyShapes() []shape {
	// Three members of both systems then fit into a few gigabytes.
	const smallValueBytes = 100
	order := sync.OnceValue(func() []int { return shuffled(sizedKeys(1_000_000)) })
	keys := once(func(s *system) keySet { return keySet{newPrefix(), len(order()), smallValueBytes}.write(s, order()) })
	return []shape{
		busy("get", 24, getAny(keys)),
		busy("range of 70", 6, readSome(latest(keys), 70)),
		busy("first 500", 1, readAll(latest(keys), &pb.RangeRequest{Limit: pageSize})),
		busy("count of all", 1, countAll(keys)),
		busy("update", 24, func(s *system) task {
			k := keys(s)
			return func(worker, _ int) error { return s.store(worker).put(k.scattered(unique()), k.size) }
		}),
		{name: "restart of a killed follower", run: func(s *system) measurement {
			keys(s)
			follower := s.member(atFollower) - s.first
			s.members[follower].kill()
			return s.measure(func() load {
				s.members[follower] = s.members[follower].restarted()
				await("the follower", func() error { return errorOf(s.store(atFollower).revision()) })
				return batch(1, nil)
			})
		}},
		busy("fill at random by transactions of 100 (a key)", fillWorkers, func(s *system) task {
			k := keys(s)
			return func(worker, _ int) error {
				between := make([]string, keysPerTxn)
				for index := range between {
					number := unique()
					between[index] = key(k.scattered(number), number)
				}
				return s.store(worker).putAll(between, k.size)
			}
		}).perItem(keysPerTxn),
	}
}
