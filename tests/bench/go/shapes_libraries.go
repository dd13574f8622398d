package main

// The shapes of the client libraries, beside etcd's Go client on etcd.

import (
	"cmp"
	"context"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"os"
	"os/exec"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"
	library "trireme/client"
	v1 "trireme/client/triremev1"
)

const (
	// pythonVariable names a directory in which the Python library is installed.
	pythonVariable = "TRIREME_BENCH_PYTHON"
	// rustVariable names the program of the benchmarks in Rust.
	rustVariable = "TRIREME_BENCH_RUST"
	// The drivers have the same number.
	putsPerTransaction = 7
)

//go:embed library_driver.py
var pythonDriver string

// A driver runs a closed loop through a library. Its operations are:
//
//	put       of a new key below the prefix
//	get       of one of the first hundred keys below the prefix
//	list      of the prefix; only in Go
//	transact  puts seven new keys, if the first is absent
//	mirror    starts a mirror of the prefix, and closes it
//	follow    puts a new key, and waits until a mirror has it
//	lock      takes the lock whose queue is the prefix, and releases it
type driver func(operation, prefix string, workers int, length time.Duration) load

func libraryShapes() []shape {
	keys := filledKeys(10_000, valueBytes)
	goDriver := once(func(s *system) driver { return driveGo(s, s.isTrireme, len(s.stores), busyLoop) })
	all := append(commonLibraryShapes("Go", goDriver, keys, 64, 500),
		driven("Go: get", goDriver, "get", 64, keys),
		driven("Go: list 10,000 keys", goDriver, "list", 1, keys),
		handOver("Go: lock", goDriver, 50),
		handOver("etcd's Mutex on both", once(func(s *system) driver { return driveGo(s, false, len(s.stores), busyLoop) }), 500))

	for _, language := range []struct {
		name, variable string
		command        func(path string) *exec.Cmd
	}{
		{"Python", pythonVariable, func(path string) *exec.Cmd {
			command := exec.Command("python3", "-c", pythonDriver)
			command.Env = append(os.Environ(), "PYTHONPATH="+path)
			return command
		}},
		{"Rust", rustVariable, func(path string) *exec.Cmd { return exec.Command(path, "library-driver") }},
	} {
		path := os.Getenv(language.variable)
		if path == "" && !*list {
			log.Printf("SKIPPED: the rows of %s: %s is not set", language.name, language.variable)
			continue
		}
		drive := besideGo(func() *exec.Cmd { return language.command(path) })
		all = append(all, commonLibraryShapes(language.name, drive, keys, 16, 300)...)
	}
	return all
}

// besideGo drives Trireme by a program, and etcd by its Go client. Several Go clients would be faster, so that etcd's batches
// would be larger and cheaper. They send at random instead, at the rate that the program has just reached.
func besideGo(command func() *exec.Cmd) func(*system) driver {
	var reachedRate float64
	atReachedRate := func(workers int, length time.Duration, operation task) load {
		if workers == 1 || length == 0 || reachedRate == 0 {
			return busyLoop(workers, length, operation)
		}
		return randomLoop(reachedRate, length, operation)
	}
	return once(func(s *system) driver {
		if !s.isTrireme {
			return driveGo(s, false, 1, atReachedRate)
		}
		run := driveProcess(s, command())
		return func(operation, prefix string, workers int, length time.Duration) load {
			begun := time.Now()
			result := run(operation, prefix, workers, length)
			reachedRate = float64(result.operations) / time.Since(begun).Seconds()
			return result
		}
	})
}

func commonLibraryShapes(language string, drive func(*system) driver, keys func(*system) keySet, manyClients, waiters int) []shape {
	empty := func(*system) keySet { return keySet{prefix: newPrefix()} }
	return []shape{
		driven(language+": put", drive, "put", 1, empty),
		driven(language+": put", drive, "put", manyClients, empty),
		driven(language+": get", drive, "get", 1, keys),
		driven(language+": transaction of 7 puts", drive, "transact", 5, empty),
		driven(language+": start a mirror of 10,000 keys, beside list and watch", drive, "mirror", 1, keys),
		driven(language+": put until a mirror has it, beside a watch", drive, "follow", 1, empty),
		handOver(language+": lock", drive, waiters),
	}
}

func driven(name string, drive func(*system) driver, operation string, clients int, keys func(*system) keySet) shape {
	return shape{name: fmt.Sprintf("%s x%d", name, clients), run: func(s *system) measurement {
		run := drive(s)
		prefix := keys(s).prefix
		return s.measure(func() load { return run(operation, prefix, clients, shapeDuration()) })
	}}
}

// handOver holds the lock by a key of its own until all waiters are in the queue.
func handOver(name string, drive func(*system) driver, waiters int) shape {
	return shape{name: fmt.Sprintf("%s among %d waiters (a handover)", name, waiters), run: func(s *system) measurement {
		run := drive(s)
		queue := newPrefix()
		holder := queue + "holder"
		store := s.store(atLeader)
		check(store.put(holder, 1))
		finished := make(chan load, 1)
		go func() { finished <- run("lock", queue, sized(waiters), 0) }()
		await("the waiters", func() error {
			if len(finished) > 0 {
				// All have failed, which the load reports.
				return nil
			}
			count, err := store.count(queue)
			return cmp.Or(err, expectCount(count-1, sized(waiters)))
		})
		return s.measure(func() load {
			must(store.DeleteRange(background, &pb.DeleteRangeRequest{Key: []byte(holder)}))
			// A waiter's latency would only tell its place in the queue.
			result := <-finished
			return load{operations: result.operations, failures: result.failures}
		})
	}}
}

// driveProcess starts a program that connects to the leader. It answers each line "OPERATION PREFIX WORKERS SECONDS" with
// a line of JSON, and ends with its input.
func driveProcess(s *system, command *exec.Cmd) driver {
	command.Env = append(command.Environ(), "KUBECONFIG=admin/kubeconfig", "TRIREME_MASTERS="+apiAddress(s.member(atLeader)))
	command.Stderr = os.Stderr
	requests := must(command.StdinPipe())
	responses := json.NewDecoder(must(command.StdoutPipe()))
	check(command.Start())
	s.cleanups = append(s.cleanups, func() { check(errors.Join(requests.Close(), command.Wait())) })

	run := func(operation, prefix string, workers int, length time.Duration) load {
		must(fmt.Fprintln(requests, operation, prefix, workers, length.Seconds()))
		var response struct {
			Milliseconds []float64
			Failures     []string
		}
		if err := responses.Decode(&response); err != nil {
			log.Fatalf("%s did not answer: %v", command.Path, err)
		}
		result := load{operations: len(response.Milliseconds), latencies: response.Milliseconds}
		for _, message := range response.Failures {
			result = result.failedBy(errors.New(message))
		}
		return result
	}
	// The program's start is no part of a row.
	prepared(run("put", newPrefix(), 1, 0))
	return run
}

// A keyClient is what the shapes need of a library in Go.
type keyClient interface {
	put(key string) (revision int64, err error)
	get(key string) (isFound bool, err error)
	list(prefix string) error
	transact(keys []string) error
	// mirror follows a prefix until the context ends.
	mirror(ctx context.Context, prefix string) (waitFor func(revision int64) error, err error)
	lock(name string) error
}

func driveGo(s *system, usesOwnLibrary bool, connections int, loop func(int, time.Duration, task) load) driver {
	var clients []keyClient
	if usesOwnLibrary {
		for _, c := range connectLibraries(s, connections) {
			session := must(c.NewSession(background, longTTLSeconds*time.Second))
			s.cleanups = append(s.cleanups, session.Close)
			clients = append(clients, triremeLibrary{c, session})
		}
	} else {
		for worker := range connections {
			endpoints := []string{"https://" + storeAddress(s.member(worker))}
			c := must(clientv3.New(clientv3.Config{Endpoints: endpoints, TLS: tlsConfig("admin/admin"), Logger: zap.NewNop()}))
			// Its result is the error of its own context.
			s.cleanups = append(s.cleanups, func() { _ = c.Close() })
			must(c.Get(background, "absent"))
			clients = append(clients, etcdLibrary{c})
		}
	}

	return func(operation, prefix string, workers int, length time.Duration) load {
		ctx, closeMirror := context.WithCancel(background)
		defer closeMirror()
		var waitFor func(int64) error
		if operation == "follow" {
			var err error
			if waitFor, err = clients[0].mirror(ctx, prefix); err != nil {
				return batch(0, err)
			}
		}
		return loop(workers, length, func(worker, number int) error {
			return operate(clients[worker%len(clients)], operation, prefix, number, waitFor)
		})
	}
}

func operate(c keyClient, operation, prefix string, number int, waitFor func(int64) error) error {
	switch operation {
	case "put":
		return errorOf(c.put(key(prefix, number)))
	case "get":
		isFound, err := c.get(key(prefix, number%100))
		if err == nil && !isFound {
			return errors.New("a key is missing")
		}
		return err
	case "list":
		return c.list(prefix)
	case "transact":
		return c.transact(numbered(putsPerTransaction, key(prefix, number)+"/%d"))
	case "mirror":
		ctx, closeMirror := context.WithCancel(background)
		defer closeMirror()
		return errorOf(c.mirror(ctx, prefix))
	case "follow":
		revision, err := c.put(key(prefix, number))
		if err != nil {
			return err
		}
		return waitFor(revision)
	case "lock":
		return c.lock(strings.TrimSuffix(prefix, "/"))
	default:
		return fmt.Errorf("no such operation: %s", operation)
	}
}

// connectLibraries connects a client to the member of each of so many workers.
func connectLibraries(s *system, count int) (clients []*library.Client) {
	for worker := range count {
		config := must(library.FromKubeconfig("admin/kubeconfig"))
		config.Masters = []string{apiAddress(s.member(worker))}
		c := must(library.New(config))
		s.cleanups = append(s.cleanups, func() { check(c.Close()) })
		_, _, err := c.Get(background, "absent")
		check(err)
		clients = append(clients, c)
	}
	return clients
}

func transact(c *library.Client, request *v1.TransactRequest) error {
	response, err := c.Transact(background, request)
	return cmp.Or(err, expectSuccess(response.GetSucceeded()))
}

type triremeLibrary struct {
	client  *library.Client
	session *library.Session
}

func (l triremeLibrary) put(key string) (int64, error) {
	revision, err := l.client.Put(background, key, randomValue(valueBytes))
	return int64(revision), err
}

func (l triremeLibrary) get(key string) (bool, error) {
	entry, _, err := l.client.Get(background, key)
	return entry != nil, err
}

func (l triremeLibrary) list(prefix string) error {
	_, _, err := l.client.List(background, prefix)
	return err
}

func (l triremeLibrary) transact(keys []string) error {
	request := &v1.TransactRequest{}
	library.KeyAbsent(keys[0]).AddTo(request)
	for _, key := range keys {
		request.Writes = append(request.Writes, library.PutKey(key, randomValue(valueBytes)))
	}
	return transact(l.client, request)
}

func (l triremeLibrary) mirror(ctx context.Context, prefix string) (func(int64) error, error) {
	m, err := l.client.Mirror(ctx, prefix)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, m.Close)
	return func(revision int64) error { return errorOf(m.WaitFor(ctx, uint64(revision))) }, nil
}

func (l triremeLibrary) lock(name string) error {
	held, err := l.session.Lock(background, name)
	if err != nil {
		return err
	}
	return held.Release(background)
}

type etcdLibrary struct{ client *clientv3.Client }

func (l etcdLibrary) put(key string) (int64, error) {
	response, err := l.client.Put(background, key, string(randomValue(valueBytes)))
	if err != nil {
		return 0, err
	}
	return response.Header.Revision, nil
}

func (l etcdLibrary) get(key string) (bool, error) {
	response, err := l.client.Get(background, key)
	return err == nil && len(response.Kvs) == 1, err
}

func (l etcdLibrary) list(prefix string) error {
	return errorOf(l.client.Get(background, prefix, clientv3.WithPrefix()))
}

func (l etcdLibrary) transact(keys []string) error {
	var puts []clientv3.Op
	for _, key := range keys {
		puts = append(puts, clientv3.OpPut(key, string(randomValue(valueBytes))))
	}
	response, err := l.client.Txn(background).If(clientv3.Compare(clientv3.ModRevision(keys[0]), "=", 0)).Then(puts...).Commit()
	if err != nil {
		return err
	}
	return expectSuccess(response.Succeeded)
}

func (l etcdLibrary) mirror(ctx context.Context, prefix string) (func(int64) error, error) {
	listed, err := l.client.Get(ctx, prefix, clientv3.WithPrefix())
	if err != nil {
		return nil, err
	}
	reached := listed.Header.Revision
	// It returns when the watch exists.
	responses := l.client.Watch(ctx, prefix, clientv3.WithPrefix(), clientv3.WithRev(reached+1))
	return func(revision int64) error {
		for reached < revision {
			response, isOpen := <-responses
			if !isOpen {
				return errors.New("the watch has ended")
			}
			for _, event := range response.Events {
				reached = event.Kv.ModRevision
			}
		}
		return nil
	}, nil
}

// lock needs a session for each waiter, because the lease names its key. Revoking that would be more than a handover.
func (l etcdLibrary) lock(name string) error {
	session, err := concurrency.NewSession(l.client, concurrency.WithTTL(longTTLSeconds))
	if err != nil {
		return err
	}
	defer session.Orphan()
	mutex := concurrency.NewMutex(session, name)
	if err := mutex.Lock(background); err != nil {
		return err
	}
	return mutex.Unlock(background)
}
