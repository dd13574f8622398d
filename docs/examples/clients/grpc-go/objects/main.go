// Applies a ConfigMap for each line of standard input and watches it change, over trireme.v1. Masters may fail meanwhile.
//
// Generate the package example/v1 from trireme/v1/objects.proto as ../main.go shows; then, from that folder:
//
//	seq 3 | go run ./objects 127.0.0.1:6440 ../../../../.trireme
package main

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"

	v1 "example/v1"
)

var target = &v1.ObjectRef{ApiVersion: "v1", Resource: "configmaps", Namespace: "default", Name: "example"}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

// repeated returns the result of a call that does no harm when it is made twice.
func repeated(call func(context.Context) (*v1.Object, error)) *v1.Object {
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	for {
		if object, err := call(ctx); status.Code(err) != codes.Unavailable {
			return must(object, err)
		}
		time.Sleep(100 * time.Millisecond)
	}
}

// nextChange watches from the last version that was seen, at whichever master.
func nextChange(ctx context.Context, objects v1.ObjectsClient, seen *v1.Object) (*v1.Object, error) {
	watch, err := objects.Watch(ctx, &v1.WatchObjectsRequest{Target: target, ResourceVersion: seen.ResourceVersion})
	var event *v1.ObjectEvent
	for err == nil && event.GetType() == v1.ObjectEvent_BOOKMARK {
		event, err = watch.Recv()
	}
	return event.GetObject(), err
}

func main() {
	address, folder := os.Args[1], os.Args[2]
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(must(os.ReadFile(folder + "/ca.crt")))
	pair := must(tls.LoadX509KeyPair(folder+"/admin.crt", folder+"/admin.key"))
	identity := credentials.NewTLS(&tls.Config{RootCAs: roots, Certificates: []tls.Certificate{pair}})
	objects := v1.NewObjectsClient(must(grpc.NewClient(address, grpc.WithTransportCredentials(identity))))

	config := map[string]any{"apiVersion": "v1", "kind": "ConfigMap", "metadata": map[string]any{"name": target.Name}}
	seen := must(objects.Create(context.Background(), &v1.WriteObjectRequest{Target: target, Json: must(json.Marshal(config))}))
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		config["data"] = map[string]any{"line": lines.Text()}
		apply := &v1.PatchObjectRequest{
			Target: target, Type: v1.PatchObjectRequest_APPLY, Patch: must(json.Marshal(config)),
			Options: &v1.WriteOptions{FieldManager: "example"},
		}
		repeated(func(ctx context.Context) (*v1.Object, error) { return objects.Patch(ctx, apply) })
		seen = repeated(func(ctx context.Context) (*v1.Object, error) { return nextChange(ctx, objects, seen) })
		var changed struct{ Data map[string]string }
		if err := json.Unmarshal(seen.Json, &changed); err != nil {
			log.Fatal(err)
		}
		fmt.Println("saw", changed.Data["line"])
	}
	must(objects.Delete(context.Background(), &v1.DeleteObjectRequest{Target: target}))
}
