package main

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"
)

// cpu returns the CPU time that a process has used. The clock is that of clock_getcpuclockid(3): the 10 ms ticks of
// /proc are too coarse for an idle agent.
func cpu(pid int) (time.Duration, error) {
	var used unix.Timespec
	err := unix.ClockGettime(int32(^pid<<3|2), &used)
	return time.Duration(used.Nano()), err
}

// childrenCPU returns the CPU time of the children that a process has waited for, such as a shim's runc.
func childrenCPU(pid int) (time.Duration, error) {
	const tick = 10 * time.Millisecond
	process, err := procfs.NewProc(pid)
	if err != nil {
		return 0, err
	}
	stat, err := process.Stat()
	return time.Duration(stat.CUTime+stat.CSTime) * tick, err
}

// cpuDuring returns the CPU time that a process uses while work runs.
func cpuDuring(pid int, work func() error) (time.Duration, error) {
	before, err := cpu(pid)
	if err != nil {
		return 0, err
	}
	if err := work(); err != nil {
		return 0, err
	}
	after, err := cpu(pid)
	return after - before, err
}

// memory returns the resident and the anonymous memory of a process in bytes.
func memory(pid int) (resident, anonymous float64, err error) {
	rss, errRSS := procValue(pid, "status", "VmRSS")
	anon, errAnon := procValue(pid, "status", "RssAnon")
	return float64(rss) * 1024, float64(anon) * 1024, errors.Join(errRSS, errAnon)
}

// procValue returns the number of a key in a file below /proc/PID. Sizes are in kB.
func procValue(pid int, file, key string) (value int, err error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/%s", pid, file))
	if err != nil {
		return 0, err
	}
	_, rest, _ := strings.Cut(string(text), "\n"+key+":")
	if _, err := fmt.Sscan(rest, &value); err != nil {
		return 0, fmt.Errorf("cannot read %s of process %d: %w", key, pid, err)
	}
	return value, nil
}
