// This program is the probe of jepsen/src/waits for etcd's client. That sends its calls to the
// masters in turn, so one client meets every fault.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	etcd "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

const (
	name = "etcd's Go client with pings: a call"
	// As in jepsen/src/waits.
	pause = 250 * time.Millisecond
	// The shortest interval that gRPC allows.
	pingInterval = 10 * time.Second
	pingTimeout  = time.Second
)

func main() {
	files := transport.TLSInfo{
		TrustedCAFile: os.Getenv("ETCDCTL_CACERT"),
		CertFile:      os.Getenv("ETCDCTL_CERT"),
		KeyFile:       os.Getenv("ETCDCTL_KEY"),
	}
	tls, err := files.ClientConfig()
	if err != nil {
		log.Fatal(err)
	}
	store, err := etcd.New(etcd.Config{
		Endpoints:            strings.Split(os.Getenv("ETCDCTL_ENDPOINTS"), ","),
		TLS:                  tls,
		Logger:               zap.NewNop(),
		DialKeepAliveTime:    pingInterval,
		DialKeepAliveTimeout: pingTimeout,
	})
	if err != nil {
		log.Fatal(err)
	}

	fmt.Print(name, "\n\n")
	for {
		if _, err := store.Put(context.Background(), "/probe", ""); err == nil {
			fmt.Println(name)
		}
		time.Sleep(pause)
	}
}
