// Command bench measures Trireme beside Kubernetes and etcd, and prints the tables of docs/internals/performance.md.
//
// Tables go to standard output, and progress to standard error. Everything runs in a network namespace that has only loopback.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"syscall"
	"time"
)

var (
	runs      = flag.Int("runs", 3, "runs of shapes, failover and reconnect")
	duration  = flag.Duration("duration", 0, "length of each load (default: shapes 500ms, large 20s, production 10m, soak 2h)")
	alone     = flag.Bool("alone", false, "skip Kubernetes and etcd")
	rows      = flag.String("rows", "", "shapes: only the rows that match this regular expression, such as '^links' or 'x64$'")
	list      = flag.Bool("list", false, "shapes: print the names of the rows, and run nothing")
	size      = flag.Float64("size", 1, "shapes: factor for the numbers of keys, objects, watches and waiters")
	threads   = flag.Bool("threads", false, "shapes: also print Trireme's CPU time and context switches by thread")
	earlier   = flag.String("earlier", "", "shapes: an earlier binary of Trireme, in place of Kubernetes and etcd")
	gigabytes = flag.Float64("gigabytes", 5, "large: size of the keys and values")
	masters   = flag.Int("masters", 3, "large: 1 or 3")
	nodes     = flag.Int("nodes", 5000, "reconnect: number of nodes")
)

type part struct {
	name, help string
	run        func()
}

// The last part runs only when it is named.
var parts = []part{
	{"shapes", "CPU time, rate and latency of many shapes of work, beside etcd and kube-apiserver", shapes},
	{"failover", "the next write after a leader is killed or goes silent, beside etcd", failover},
	{"production", "CPU time and memory under a production-like load, beside Kubernetes", production},
	{"large", "start, backup, a new member and failover of a large store must cause no election, and need little memory", large},
	{"reconnect", "another client's p99 must stay below a second while all nodes reconnect", reconnect},
	{"soak", "churn of namespaces, CRDs and watches must leave memory, descriptors, disk and metric series flat", soak},
}

// workVariable names the scratch directory, and is set only inside the namespaces.
const workVariable = "TRIREME_BENCH_WORK"

var hasMissedTarget bool

func main() {
	log.SetFlags(log.Ltime)
	if token := os.Getenv(probeVariable); token != "" {
		probe(token)
		return
	}
	selected := parseArguments()
	if os.Getenv(workVariable) == "" {
		os.Exit(runIsolated())
	}
	run("ip", "link", "set", "lo", "up")
	for _, p := range selected {
		p.run()
	}
	if hasMissedTarget {
		os.Exit(1)
	}
}

func parseArguments() (selected []part) {
	flag.Usage = func() {
		fmt.Fprint(os.Stderr, "Usage: ./x bench figures [OPTIONS] [PART]...\n\nParts (default: all but soak):\n")
		for _, p := range parts {
			fmt.Fprintf(os.Stderr, "  %-11s %s\n", p.name, p.help)
		}
		fmt.Fprint(os.Stderr, "\nOptions:\n")
		flag.PrintDefaults()
	}
	for flag.Parse(); flag.NArg() > 0; check(flag.CommandLine.Parse(flag.Args()[1:])) {
		index := slices.IndexFunc(parts, func(p part) bool { return p.name == flag.Arg(0) })
		if index < 0 {
			log.Fatalf("no such part: %q; -help lists them", flag.Arg(0))
		}
		selected = append(selected, parts[index])
	}
	if *runs < 1 || *nodes < 1 || *duration < 0 || !(*gigabytes > 0) || !(*size > 0) {
		log.Fatal("-runs, -nodes, -duration, -gigabytes and -size must be positive")
	}
	if *earlier != "" {
		if *alone {
			log.Fatal("-alone and -earlier exclude each other")
		}
		// The servers run in another directory.
		*earlier = must(filepath.Abs(*earlier))
	}
	if *masters != 1 && *masters != 3 {
		log.Fatal("-masters must be 1 or 3")
	}
	if selected == nil {
		return parts[:len(parts)-1]
	}
	return selected
}

// runIsolated runs this program again in new namespaces, so that no server outlives it, and returns its exit status.
func runIsolated() int {
	work := must(os.MkdirTemp("", "trireme-bench-"))
	defer os.RemoveAll(work)
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	options := []string{"--net", "--pid", "--mount-proc", "--kill-child"}
	if os.Geteuid() != 0 {
		options = append(options, "--map-root-user")
	}
	child := exec.CommandContext(ctx, "unshare", slices.Concat(options, []string{must(os.Executable())}, os.Args[1:])...)
	child.Env = append(os.Environ(), workVariable+"="+work)
	child.Stdout = os.Stdout
	child.Stderr = os.Stderr
	if err := child.Run(); err != nil {
		log.Print(err)
		return 1
	}
	return 0
}

// expect records a missed target, which fails the command after all parts have run.
func expect(isMet bool, format string, arguments ...any) {
	if !isMet {
		hasMissedTarget = true
		log.Printf("MISSED: "+format, arguments...)
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

// errorOf drops a result.
func errorOf[T any](_ T, err error) error { return err }

// await retries an attempt until it succeeds. The limit leaves time to copy the largest store to a slow disk.
func await(what string, attempt func() error) {
	reportAfter := 30 * time.Second
	for begun := time.Now(); ; time.Sleep(50 * time.Millisecond) {
		err := attempt()
		if err == nil {
			return
		}
		if time.Since(begun) > reportAfter {
			log.Printf("still waiting for %s: %v", what, err)
			reportAfter *= 2
		}
		if time.Since(begun) > 10*time.Minute {
			log.Fatalf("waiting for %s: %v", what, err)
		}
	}
}
