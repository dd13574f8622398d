// counter SECONDS increments a counter, which is the version of a key, and checks that a watch sees each step once.
package main

import (
	"context"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"time"

	"trireme/client"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: counter SECONDS")
	}
	end := time.Now().Add(must(time.ParseDuration(os.Args[1] + "s")))
	ctx := context.Background()
	key := "/counters/" + fmt.Sprint(rand.Uint64())
	store := must(client.Connect())
	defer store.Close()

	revision := must(store.Put(ctx, key, nil))
	count := uint64(1)
	for event, err := range store.Watch(ctx, key, revision-1) {
		if entry := must(event, err).Entry; entry.Version != count || entry.ModRevision != revision {
			log.Fatalf("increment %d took revision %d, but the watch saw %v", count, revision, entry)
		}
		if time.Now().After(end) {
			break
		}
		revision = must(store.Put(ctx, key, nil))
		count++
	}
	fmt.Printf("exactly %d increments\n", count)
}
