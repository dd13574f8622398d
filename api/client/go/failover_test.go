package client

import (
	"context"
	"io"
	"net"
	"sync/atomic"
	"testing"
	"time"
)

// relay leads to a master. It drops the answers on connections that are older than the last call of silence.
type relay struct{ silenced atomic.Int64 }

func (r *relay) silence() { r.silenced.Add(1) }

func (r *relay) serve(listener net.Listener, address string) {
	for {
		client, err := listener.Accept()
		if err != nil {
			return
		}
		master, err := net.Dial("tcp", address)
		if err != nil {
			client.Close()
			continue
		}
		go func() {
			_, _ = io.Copy(master, client)
			master.Close()
		}()
		go func(born int64) {
			defer client.Close()
			buffer := make([]byte, 1<<16)
			for count, err := master.Read(buffer); err == nil; count, err = master.Read(buffer) {
				if r.silenced.Load() == born {
					_, _ = client.Write(buffer[:count])
				}
			}
		}(r.silenced.Load())
	}
}

// A sample of tests/clients/scenarios.py, on the cluster of KUBECONFIG.
func TestCallsAndWatchesLeaveASilentMaster(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	config, err := FromEnvironment()
	check(err)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	check(err)
	defer listener.Close()
	var link relay
	go link.serve(listener, config.Masters[0])
	config.Masters = []string{listener.Addr().String()}
	client, err := New(config)
	check(err)
	defer client.Close()

	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	key := "/" + randomID()
	written, err := client.Put(ctx, key, nil)
	check(err)
	for event, err := range client.WatchKey(ctx, key, written-1) {
		check(err)
		if event.Entry.ModRevision != written {
			t.Fatalf("the watch has revision %d after the write of %d", event.Entry.ModRevision, written)
		}
		if event.Entry.Version == 3 {
			break
		}
		link.silence()
		written, err = client.Put(ctx, key, nil)
		check(err)
	}
	entry, _, err := client.Get(ctx, key)
	check(err)
	if entry.Version != 3 {
		t.Fatalf("three writes made version %d", entry.Version)
	}
}

func TestRepetitionsAddATenthToTheCalls(t *testing.T) {
	credit := budget(creditAtStart)
	repeated := 0
	for range 1000 {
		if credit.recordCall(); credit.spend() {
			repeated++
		}
	}
	if repeated != 110 {
		t.Fatalf("%d of 1000 calls were repeated", repeated)
	}
}
