// This program is the probe of jepsen/src/waits for the Go library and client-go.
// Its argument is the prefix of its lock.
package main

import (
	"context"
	"fmt"
	"log"
	"net"
	"os"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/tools/clientcmd"

	"trireme/client"
)

const (
	// As in jepsen/src/waits.
	pause      = 250 * time.Millisecond
	masters    = 3
	sessionTTL = time.Minute
)

var ctx = context.Background()

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

// repeat announces a client, and runs its step forever, with a pause after each.
func repeat(name string, step func(report func())) {
	report := func() { fmt.Println(name) }
	report()
	go func() {
		for {
			step(report)
			time.Sleep(pause)
		}
	}()
}

// The library must hide the fault, so any error ends the probe.
func startLibrary(number int) {
	name := func(kind string) string { return fmt.Sprintf("Go library: %s#%d", kind, number) }

	writer := must(client.Connect())
	repeat(name("a call"), func(report func()) {
		must(writer.Put(ctx, "/probe", nil))
		report()
	})

	lister := must(client.Connect())
	repeat(name("a list"), func(report func()) {
		_, _, err := lister.List(ctx, "/tick")
		check(err)
		report()
	})

	watcher := must(client.Connect())
	repeat(name("a watch"), func(report func()) {
		_, revision, err := watcher.Get(ctx, "/tick")
		check(err)
		for _, err := range watcher.WatchKey(ctx, "/tick", revision) {
			check(err)
			report()
		}
	})

	session := must(must(client.Connect()).NewSession(ctx, sessionTTL))
	var lock *client.Lock
	repeat("Go library: a lock's waiter", func(report func()) {
		if lock != nil {
			check(lock.Release(ctx))
		}
		lock = must(session.Lock(ctx, os.Args[1]+"/go"))
		report()
	})
}

// client-go leaves it to its program to repeat a write, and to open a watch again.
func startClientGo(number int) {
	config := must(clientcmd.BuildConfigFromFlags("", os.Getenv("KUBECONFIG")))
	config.QPS = -1
	// Clients with their own dialers share no connection.
	config.Dial = new(net.Dialer).DialContext
	resource := schema.GroupVersionResource{Version: "v1", Resource: "configmaps"}
	maps := must(dynamic.NewForConfig(config)).Resource(resource).Namespace("default")
	must(maps.Get(ctx, "tick", metav1.GetOptions{}))

	repeat(fmt.Sprintf("client-go: a call#%d", number), func(report func()) {
		const template = `{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": %q}, "data": {"at": "%d"}}`
		name := fmt.Sprintf("go-%d", number)
		object := fmt.Appendf(nil, template, name, time.Now().UnixNano())
		if _, err := maps.Patch(ctx, name, types.ApplyPatchType, object, metav1.PatchOptions{FieldManager: "probe"}); err == nil {
			report()
		}
	})
	repeat(fmt.Sprintf("client-go: a watch#%d", number), func(report func()) {
		ticks, err := maps.Watch(ctx, metav1.ListOptions{FieldSelector: "metadata.name=tick"})
		if err != nil {
			return
		}
		for event := range ticks.ResultChan() {
			if event.Type != watch.Error {
				report()
			}
		}
	})
}

func main() {
	for number := range masters {
		startLibrary(number)
		startClientGo(number)
	}
	fmt.Println()
	select {}
}
