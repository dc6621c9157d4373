package main

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// cpu returns the CPU time that a process has used. The clock is that of clock_getcpuclockid(3): the 10 ms ticks of
// /proc are too coarse for an idle agent.
func cpu(pid int) (time.Duration, error) {
	var used unix.Timespec
	err := unix.ClockGettime(int32(^pid<<3|2), &used) //nolint:gosec // a pid has at most 22 bits
	return time.Duration(used.Nano()), err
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
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return 0, 0, err
	}
	for line := range strings.Lines(string(text)) {
		f := strings.Fields(line)
		if len(f) < 2 {
			continue
		}
		kb, _ := strconv.ParseFloat(f[1], 64)
		switch f[0] {
		case "VmRSS:":
			resident = kb * 1024
		case "RssAnon:":
			anonymous = kb * 1024
		}
	}
	return resident, anonymous, nil
}
