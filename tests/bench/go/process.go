package main

import (
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"

	"golang.org/x/sys/unix"
)

const mebibyte = 1 << 20

// A process is a server. If it ends without being killed, so does the benchmark.
type process struct {
	command  *exec.Cmd
	isKilled atomic.Bool
	ended    chan struct{}
}

// tryRun waits for a command, and returns its peak memory.
func tryRun(program string, arguments ...string) (peakMiB float64, err error) {
	command := exec.Command(program, arguments...)
	if output, err := command.CombinedOutput(); err != nil {
		return 0, fmt.Errorf("%s: %w: %s", program, err, output)
	}
	return float64(command.ProcessState.SysUsage().(*syscall.Rusage).Maxrss) / 1024, nil
}

func run(program string, arguments ...string) (peakMiB float64) {
	return must(tryRun(program, arguments...))
}

func spawn(program string, arguments ...string) *process {
	output := must(os.CreateTemp(".", "*.log"))
	defer output.Close()
	p := &process{command: exec.Command(program, arguments...), ended: make(chan struct{})}
	p.command.Stdout = output
	p.command.Stderr = output
	check(p.command.Start())
	go func() {
		err := p.command.Wait()
		if !p.isKilled.Load() {
			text := must(os.ReadFile(output.Name()))
			log.Fatalf("%s ended: %v\n%s", program, err, text[max(0, len(text)-2000):])
		}
		close(p.ended)
	}()
	return p
}

func (p *process) signal(signal syscall.Signal) { check(p.command.Process.Signal(signal)) }

func (p *process) kill() {
	if !p.isKilled.Swap(true) {
		p.signal(syscall.SIGKILL)
	}
	<-p.ended
}

func (p *process) restarted() *process {
	p.kill()
	return spawn(p.command.Path, p.command.Args[1:]...)
}

func (p *process) procFile(name string) string {
	return fmt.Sprintf("/proc/%d/%s", p.command.Process.Pid, name)
}

func (p *process) residentMiB() float64 { return p.memoryMiB("VmRSS") }
func (p *process) peakMiB() float64     { return p.memoryMiB("VmHWM") }

func (p *process) memoryMiB(line string) float64 {
	_, rest, _ := strings.Cut(string(must(os.ReadFile(p.procFile("status")))), line+":")
	return must(strconv.ParseFloat(strings.Fields(rest)[0], 64)) / 1024
}

// resetPeak sets the peak to the current resident memory.
func (p *process) resetPeak() { check(os.WriteFile(p.procFile("clear_refs"), []byte("5"), 0)) }

// cpuSeconds is the user and system time, or 0 after a kill. The process's clock has nanoseconds, and /proc only hundredths.
func (p *process) cpuSeconds() float64 {
	if p.isKilled.Load() {
		return 0
	}
	// The id that clock_getcpuclockid(3) makes.
	clock := int32(^p.command.Process.Pid<<3 | 2)
	var used unix.Timespec
	check(unix.ClockGettime(clock, &used))
	return float64(used.Nano()) / 1e9
}

// rusageSeconds is the CPU time of this program, or of all its children that have ended.
func rusageSeconds(who int) float64 {
	var usage unix.Rusage
	check(unix.Getrusage(who, &usage))
	return float64(usage.Utime.Nano()+usage.Stime.Nano()) / 1e9
}

type thread struct {
	// Without the number that ends it.
	name                 string
	cpuSeconds, switches float64
}

// threads returns those that exist, by their directory in /proc.
func (p *process) threads() map[string]thread {
	all := map[string]thread{}
	for _, directory := range must(filepath.Glob(p.procFile("task/*"))) {
		name, nameErr := os.ReadFile(directory + "/comm")
		counts, countsErr := os.ReadFile(directory + "/schedstat")
		if nameErr != nil || countsErr != nil {
			// The thread has ended.
			continue
		}
		var ranNs, waitedNs, switches float64
		must(fmt.Sscan(string(counts), &ranNs, &waitedNs, &switches))
		all[directory] = thread{strings.TrimRight(string(name), "\n0123456789"), ranNs / 1e9, switches}
	}
	return all
}
