package main

import (
	"fmt"
	"log"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
)

const mebibyte = 1 << 20

// A process is a server. If it ends without being killed, so does the benchmark.
type process struct {
	command  *exec.Cmd
	isKilled atomic.Bool
	ended    chan struct{}
}

// run waits for a command, and returns its peak memory.
func run(program string, arguments ...string) (peakMiB float64) {
	command := exec.Command(program, arguments...)
	if output, err := command.CombinedOutput(); err != nil {
		log.Fatalf("%s: %v: %s", program, err, output)
	}
	return float64(command.ProcessState.SysUsage().(*syscall.Rusage).Maxrss) / 1024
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

// cpuSeconds is the user and system time, which /proc gives in hundredths of a second.
func (p *process) cpuSeconds() float64 {
	_, rest, _ := strings.Cut(string(must(os.ReadFile(p.procFile("stat")))), ") ")
	fields := strings.Fields(rest)
	return float64(must(strconv.Atoi(fields[11]))+must(strconv.Atoi(fields[12]))) / 100
}
