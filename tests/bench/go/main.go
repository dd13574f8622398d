// Command load sends requests to API servers with Go's net/http, as most clients of Kubernetes do, and prints their rate and p99 as JSON.
package main

import (
	"crypto/tls"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

var (
	path    = flag.String("path", "", "the path; {n} is the number of the object")
	body    = flag.String("body", "", "the JSON to POST, with {n} too; without it, GET")
	count   = flag.Int("count", 1, "requests")
	objects = flag.Int("objects", 1, "the number at which {n} begins again")
	workers = flag.Int("workers", 1, "requests in flight")
	token   = flag.String("token", "", "a bearer token")
	cert    = flag.String("cert", "", "a client certificate")
	key     = flag.String("key", "", "its key")
)

// The arguments are addresses on loopback, one for each connection.
func main() {
	flag.Parse()
	var clients []*http.Client
	for range flag.Args() {
		clients = append(clients, newClient())
	}
	latencies := make([]time.Duration, *count)
	var next atomic.Int64
	var running sync.WaitGroup
	begun := time.Now()
	for worker := range *workers {
		client, address := clients[worker%len(clients)], flag.Arg(worker%len(clients))
		running.Go(func() {
			for number := int(next.Add(1) - 1); number < *count; number = int(next.Add(1) - 1) {
				sent := time.Now()
				if err := send(client, address, strconv.Itoa(number%*objects)); err != nil {
					log.Fatal(err)
				}
				latencies[number] = time.Since(sent)
			}
		})
	}
	running.Wait()
	rate := float64(*count) / time.Since(begun).Seconds()
	slices.Sort(latencies)
	results := map[string]float64{"per_second": rate, "p99_ms": latencies[*count*99/100].Seconds() * 1e3}
	if err := json.NewEncoder(os.Stdout).Encode(results); err != nil {
		log.Fatal(err)
	}
}

func newClient() *http.Client {
	config := &tls.Config{InsecureSkipVerify: true}
	if *cert != "" {
		pair, err := tls.LoadX509KeyPair(*cert, *key)
		if err != nil {
			log.Fatal(err)
		}
		config.Certificates = []tls.Certificate{pair}
	}
	return &http.Client{Transport: &http.Transport{TLSClientConfig: config, ForceAttemptHTTP2: true, MaxConnsPerHost: 1}}
}

func send(client *http.Client, address, number string) error {
	method, content := http.MethodGet, io.Reader(nil)
	if *body != "" {
		method, content = http.MethodPost, strings.NewReader(strings.ReplaceAll(*body, "{n}", number))
	}
	request, err := http.NewRequest(method, "https://"+address+strings.ReplaceAll(*path, "{n}", number), content)
	if err != nil {
		return err
	}
	request.Header.Set("Content-Type", "application/json")
	if *token != "" {
		request.Header.Set("Authorization", "Bearer "+*token)
	}
	response, err := client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	answer, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode >= http.StatusMultipleChoices {
		return fmt.Errorf("%s: %s", response.Status, answer)
	}
	return err
}
