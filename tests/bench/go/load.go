package main

import (
	"math"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"
)

// Enough to keep three masters on a few cores busy.
const workers = 64

const unlimited = math.MaxInt

func millisecondsSince(begun time.Time) float64 { return time.Since(begun).Seconds() * 1e3 }

// A load is the outcome of many operations.
type load struct {
	// Those that succeeded.
	operations int
	// In milliseconds.
	latencies []float64
	seconds   float64
	failures  []error
}

func (l load) rate() float64 { return float64(l.operations) / l.seconds }
func (l load) p50() float64  { return quantile(l.latencies, 0.5) }
func (l load) p99() float64  { return quantile(l.latencies, 0.99) }

// times counts each operation as so many items.
func (l load) times(items int) load {
	l.operations *= items
	return l
}

// failedBy adds an error, unless it is nil.
func (l load) failedBy(err error) load {
	if err != nil {
		l.failures = append(l.failures, err)
	}
	return l
}

// batch is the load of one piece of work with so many items, which have no latencies.
func batch(items int, err error) load {
	if err != nil {
		return load{failures: []error{err}}
	}
	return load{operations: items}
}

// A recorder collects a load from many goroutines.
type recorder struct {
	lock sync.Mutex
	load
}

func (r *recorder) record(begun time.Time, err error) {
	latency := millisecondsSince(begun)
	r.lock.Lock()
	defer r.lock.Unlock()
	if err != nil {
		r.failures = append(r.failures, err)
		return
	}
	r.operations++
	r.latencies = append(r.latencies, latency)
}

// A task is one operation of a worker. The numbers of a load count up from 0.
type task func(worker, number int) error

// closedLoop keeps so many operations in flight, until it has begun the most or the time is over. Every worker gets a first turn.
func closedLoop(workers, most int, length time.Duration, operation task) load {
	var result recorder
	var next atomic.Int64
	var running sync.WaitGroup
	begun := time.Now()
	for worker := range workers {
		running.Go(func() {
			for isFirst := true; isFirst || time.Since(begun) < length; isFirst = false {
				number := int(next.Add(1) - 1)
				if number >= most {
					return
				}
				sent := time.Now()
				result.record(sent, operation(worker, number))
			}
		})
	}
	running.Wait()
	result.seconds = time.Since(begun).Seconds()
	return result.load
}

// busyLoop is a closed loop that only the time ends.
func busyLoop(workers int, length time.Duration, operation task) load {
	return closedLoop(workers, unlimited, length, operation)
}

// counted is a closed loop of so many operations.
func counted(workers, count int, operation task) load {
	return closedLoop(workers, count, unlimited, operation)
}

// Arrivals say when the requests of an open loop are due.
type arrivals struct {
	perSecond float64
	// A Poisson process, as from many independent clients. Otherwise the intervals are equal.
	areRandom bool
}

// openLoop makes requests during an operation, whether or not earlier ones have ended. At equal intervals, a latency counts from
// the time at which its request was due. At random it counts from the sending: Go's timers are late by a good part of one put.
func openLoop(schedule arrivals, request func(number int) error, operation func()) load {
	var result recorder
	var isOver atomic.Bool
	var running sync.WaitGroup
	begun := time.Now()
	running.Go(func() {
		// Both systems get the same moments.
		random := rand.New(rand.NewPCG(1, 2))
		due := begun
		for number := 0; number == 0 || !isOver.Load(); number++ {
			time.Sleep(time.Until(due))
			countsFrom := due
			interval := 1 / schedule.perSecond
			if schedule.areRandom {
				countsFrom = time.Now()
				interval *= random.ExpFloat64()
			}
			running.Go(func() { result.record(countsFrom, request(number)) })
			due = due.Add(time.Duration(interval * float64(time.Second)))
		}
	})
	operation()
	seconds := time.Since(begun).Seconds()
	isOver.Store(true)
	running.Wait()
	result.seconds = seconds
	return result.load
}

// randomLoop is an open loop in which each operation has a worker of its own.
func randomLoop(perSecond float64, length time.Duration, operation task) load {
	request := func(number int) error { return operation(number, number) }
	return openLoop(arrivals{perSecond, true}, request, func() { time.Sleep(length) })
}

// inParallel runs a task for each number below count.
func inParallel(workers, count int, task func(number int)) {
	counted(workers, count, func(_, number int) error {
		task(number)
		return nil
	})
}
