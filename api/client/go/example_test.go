package client_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"math/rand/v2"
	"time"

	"google.golang.org/grpc/status"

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
	put := client.OpPut("/examples/report", []byte("done"), 0)
	guarded := &pb.TxnRequest{Compares: []*pb.Compare{lock.Guard()}, Then: []*pb.Op{put}}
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

func ExampleClient_Transact() {
	ctx := context.Background()
	store := must(client.Connect())
	defer store.Close()
	job := client.Ref("v1", "configmaps", "default", "job")
	body := []byte(`{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "job"}}`)

	start := &pb.TransactRequest{
		Conditions: []*pb.ObjectCondition{client.ObjectAbsent(job)},
		Writes:     []*pb.Write{client.Apply(job, "example", body), client.PutKey("/examples/jobs/job", nil)},
	}
	fmt.Println(must(store.Transact(ctx, start)).Succeeded, must(store.Transact(ctx, start)).Succeeded)

	end := &pb.TransactRequest{Writes: []*pb.Write{client.DeletePrefix("/examples/jobs/"), client.Delete(job)}}
	must(store.Transact(ctx, end))
	var failed *client.WriteError
	if _, err := store.Transact(ctx, end); errors.As(err, &failed) {
		fmt.Println("write", failed.Index, status.Code(err))
	}
	// Output:
	// true false
	// write 1 NotFound
}

func ExampleClient_Mirror() {
	ctx := context.Background()
	store := must(client.Connect())
	defer store.Close()
	must(store.Put(ctx, "/examples/seats/a", []byte("jane")))
	seats := must(store.Mirror(ctx, "/examples/seats/"))
	defer seats.Close()

	revision := must(store.Atomically(ctx, func(tx *client.Tx) error {
		seat, err := tx.Get("/examples/seats/a")
		tx.Write(client.DeleteKey("/examples/seats/a"), client.PutKey("/examples/seats/b", seat.GetValue()))
		return err
	}))
	for key, entry := range must(seats.WaitFor(ctx, revision)).All() {
		fmt.Printf("%s %s\n", key, entry.Value)
	}
	// Output: /examples/seats/b jane
}

func ExampleClient_ListRange() {
	ctx := context.Background()
	store := must(client.Connect())
	defer store.Close()
	must(store.Put(ctx, "/examples/colors/sea", []byte("green")))
	then := must(store.Put(ctx, "/examples/colors/sky", []byte("blue")))
	must(store.Put(ctx, "/examples/colors/sky", []byte("grey")))
	colors := client.Prefix("/examples/colors/")

	first := must(store.ListRange(ctx, &pb.ListRequest{Keys: colors, Limit: 1, KeysOnly: true}))
	fmt.Printf("%s %q, and more: %t\n", first.Entries[0].Key, first.Entries[0].Value, first.More)
	past := &pb.GetRequest{Key: []byte("/examples/colors/sky"), Freshness: &pb.Freshness{Level: &pb.Freshness_Exact{Exact: then}}}
	fmt.Printf("it was %s\n", must(store.GetEntry(ctx, past)).Entry.Value)
	for event, err := range store.WatchRange(ctx, &pb.WatchRequest{Keys: colors, After: &then, WithPrevious: true}) {
		fmt.Printf("from %s to %s\n", must(event, err).Previous.Value, event.Entry.Value)
		break
	}
	// Output:
	// /examples/colors/sea "", and more: true
	// it was blue
	// from blue to grey
}

func ExampleClient_History() {
	ctx := context.Background()
	store := must(client.Connect())
	defer store.Close()
	note := client.Ref("v1", "configmaps", "default", fmt.Sprint("note-", rand.Uint64()))
	must(store.CreateObject(ctx, &pb.WriteObjectRequest{Target: note, Json: fmt.Appendf(nil, `{"metadata": {"name": %q}}`, note.Name)}))
	must(store.DeleteObject(ctx, &pb.DeleteObjectRequest{Target: note}))

	selector := &pb.HistorySelector{Resource: "configmaps", Namespace: "default", Name: note.Name}
	for _, change := range must(store.History(ctx, &pb.HistoryRequest{Selector: selector})).Items {
		fmt.Println(change.Operation)
	}
	fmt.Println("purged:", must(store.PurgeHistory(ctx, selector)).Purged > 0)
	// Output:
	// create
	// delete
	// purged: true
}

func ExampleClient_Call() {
	ctx := context.Background()
	store := must(client.Connect())
	defer store.Close()

	var cluster pb.ClusterStatusResponse
	if err := store.Call(ctx, "Cluster/Status", &pb.ClusterStatusRequest{}, &cluster); err != nil {
		log.Fatal(err)
	}
	fmt.Println("it has masters:", len(cluster.Members) > 0)
	// Output: it has masters: true
}

func ExampleClient_Backup() {
	store := must(client.Connect())
	defer store.Close()

	var file []byte
	for chunk, err := range store.Backup(context.Background(), &pb.BackupRequest{}) {
		if file = append(file, must(chunk, err).Data...); chunk.Total != nil {
			fmt.Println("complete:", chunk.GetTotal() == uint64(len(file)))
		}
	}
	// Output: complete: true
}
