// The controller gives each Fleet as many Machines as it asks for, from a pool that all Fleets share.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"path"
	"strconv"
	"time"

	"trireme/client"
)

const api, poolSize = "fleet.example.com/v1", 300

// step adds or removes one Machine. It, its Fleet's status and the pool's counter change together, or not at all.
func step(tx *client.Tx, name string) error {
	var fleet struct{ Spec, Status struct{ Size int } }
	ref := client.Ref(api, "fleets", "fleet", name)
	if exists, err := tx.GetObject(ref, &fleet); err != nil || !exists {
		return err
	}
	counter, err := tx.Get("/fleet/used")
	if err != nil {
		return err
	}
	used, _ := strconv.Atoi(string(counter.GetValue()))

	size := fleet.Status.Size
	switch {
	case size < fleet.Spec.Size && used < poolSize:
		body := fmt.Appendf(nil, `{"apiVersion": %q, "kind": "Machine", "metadata": {"name": "%s-%d"}}`, api, name, size)
		tx.Write(client.Create(client.Ref(api, "machines", "fleet", ""), body))
		size++
	case size > fleet.Spec.Size:
		size--
		tx.Write(client.Delete(client.Ref(api, "machines", "fleet", fmt.Sprintf("%s-%d", name, size))))
	default:
		return nil
	}
	tx.Write(client.Patch(client.StatusOf(ref), fmt.Appendf(nil, `{"status": {"size": %d}}`, size)))
	tx.Write(client.PutKey("/fleet/used", fmt.Append(nil, used+size-fleet.Status.Size)))
	return nil
}

func main() {
	ctx := context.Background()
	cluster, err := client.Connect()
	if err != nil {
		log.Fatal(err)
	}
	fleets, err := cluster.MirrorObjects(ctx, client.Ref(api, "fleets", "fleet", ""), client.Selectors{})
	if err != nil {
		log.Fatal(err)
	}
	host, _ := os.Hostname()
	log.Fatal(cluster.Lead(ctx, "/fleet/controller", []byte(host), 5*time.Second, func(ctx context.Context, lock *client.Lock) error {
		log.Print("leads with the token ", lock.Token())
		// Each step changes a status, and so brings the next update. So does each round, which repeats steps that have failed.
		for ctx.Err() == nil {
			round, cancel := context.WithTimeout(ctx, 5*time.Second)
			for update, err := range fleets.Changes(round) {
				if err != nil && round.Err() == nil {
					log.Fatal(err)
				}
				for key := range update.View.All() {
					decide := func(tx *client.Tx) error { return step(tx, path.Base(key)) }
					if _, err := cluster.Atomically(ctx, decide, lock.Guard()); err != nil {
						log.Printf("%s: %v", key, err)
					}
				}
			}
			cancel()
		}
		return nil
	}))
}
