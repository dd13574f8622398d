package client_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"math/rand/v2"
	"time"

	"trireme/client"
	pb "trireme/client/triremev1"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func ExampleWithRequestID() {
	store := must(client.Connect())
	defer store.Close()

	once := client.WithRequestID(context.Background(), fmt.Sprint(rand.Uint64()))
	first := must(store.Put(once, "/examples/greeting", []byte("hello")))
	second := must(store.Put(once, "/examples/greeting", []byte("hello")))
	fmt.Println("one revision:", first == second)
	// Output: one revision: true
}

func ExampleOutcomeUnknownError() {
	store := must(client.Connect())
	defer store.Close()
	ctx, cancel := context.WithCancel(context.Background())
	cancel()

	_, err := store.Put(ctx, "/examples/greeting", []byte("hello"))
	var unknown *client.OutcomeUnknownError
	if errors.As(err, &unknown) {
		fmt.Println("send it again with the id", unknown.RequestID)
	} else if errors.Is(err, context.Canceled) {
		fmt.Println("cancelled, and not applied")
	}
	// Output: cancelled, and not applied
}

func ExampleSession_Lock() {
	store := must(client.Connect())
	defer store.Close()
	session := must(store.NewSession(context.Background(), time.Minute))
	defer session.Close()
	ctx := session.Context()

	lock := must(session.Lock(ctx, "/examples/lock"))
	put := &pb.Op_Put{Put: &pb.PutOp{Key: []byte("/examples/report"), Value: []byte("done")}}
	guarded := &pb.TxnRequest{Compares: []*pb.Compare{lock.Guard()}, Then: []*pb.Op{{Op: put}}}
	fmt.Println("written with the lock:", must(store.Txn(lock.Context(), guarded)).Succeeded)
	if err := lock.Release(ctx); err != nil {
		log.Fatal(err)
	}
	fmt.Println("written without it:", must(store.Txn(ctx, guarded)).Succeeded)
	// Output:
	// written with the lock: true
	// written without it: false
}

func ExampleSession_TryLock() {
	ctx := context.Background()
	store := must(client.Connect())
	defer store.Close()
	session := must(store.NewSession(ctx, time.Minute))
	defer session.Close()

	lock := must(session.TryLock(ctx, "/examples/job"))
	_, err := session.TryLock(ctx, "/examples/job")
	fmt.Println(err)

	// An operator forces a failover.
	if err := store.Delete(ctx, string(must(store.Leader(ctx, "/examples/job")).Key)); err != nil {
		log.Fatal(err)
	}
	<-lock.Context().Done()
	fmt.Println(context.Cause(lock.Context()))
	// Output:
	// the lock is held
	// the lock's key was deleted
}

func ExampleSession_Campaign() {
	ctx := context.Background()
	store := must(client.Connect())
	defer store.Close()
	session := must(store.NewSession(ctx, time.Minute))

	must(session.Campaign(ctx, "/examples/election", []byte("host-a")))
	for leader, err := range store.Observe(ctx, "/examples/election") {
		if must(leader, err) == nil {
			fmt.Println("no leader")
			break
		}
		fmt.Printf("%s leads\n", leader.Value)
		session.Close()
	}
	// Output:
	// host-a leads
	// no leader
}
