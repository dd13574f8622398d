// objects creates a Secret twice with one request id, deletes it, and prints what a watch sees.
package main

import (
	"context"
	"fmt"
	"log"
	"math/rand/v2"

	"trireme/client"
	pb "trireme/client/triremev1"
)

func main() {
	cluster, err := client.Connect()
	if err != nil {
		log.Fatal(err)
	}
	defer cluster.Close()
	ctx := context.Background()
	target := &pb.ObjectRef{ApiVersion: "v1", Resource: "secrets", Namespace: "default", Name: "example"}
	create := &pb.WriteObjectRequest{Target: target, Json: []byte(`{"metadata": {"name": "example"}}`)}
	once := client.WithRequestID(ctx, fmt.Sprint(rand.Uint64()))
	for range 2 {
		if _, err := cluster.CreateObject(once, create); err != nil {
			log.Fatal(err)
		}
	}
	for event, err := range cluster.WatchObjects(ctx, &pb.WatchObjectsRequest{Target: target}) {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(event.Type)
		switch event.Type {
		case pb.ObjectEvent_BOOKMARK:
			if _, err := cluster.DeleteObject(ctx, &pb.DeleteObjectRequest{Target: target}); err != nil {
				log.Fatal(err)
			}
		case pb.ObjectEvent_DELETED:
			return
		}
	}
}
