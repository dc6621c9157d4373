package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"

	"nodelet.dev/nodelet/internal/test/testenv"
	"nodelet.dev/nodelet/internal/test/unshare"
)

const (
	// machineVariable passes a [machine] to the copy of the benchmark that runs in it.
	machineVariable = "NODELET_BENCH_MACHINE"
	// machineAddress is the address that isolate.sh assigns.
	machineAddress = "198.51.100.1"
)

// machine simulates a host for one subject of the stages alternatives, growth, policies and commands. Each boot runs a copy of the
// benchmark in new process, network and mount namespaces. When that copy exits, the kernel kills every daemon, shim and container, and
// discards the interfaces, firewall rules and mounts. Only the files in Dir remain for the next boot.
type machine struct {
	Dir          string
	Cgroup       string // the parent of all containers' cgroups
	Subject      string
	HealthChecks bool
	Rebooted     bool
	Applications int // set only in the stages growth, policies and commands
	Policies     bool
	Commands     bool
}

// sample is a result that a machine reports on its standard output.
type sample struct {
	Key, Title, Unit string
	Value            float64
}

func (m machine) path(name string) string { return filepath.Join(m.Dir, name) }

// boot runs the machine until it has taken its measurements.
func (m machine) boot(ctx context.Context) (samples []sample, err error) {
	program, errProgram := os.Executable()
	description, errEncode := json.Marshal(m)
	if err := errors.Join(errProgram, errEncode); err != nil {
		return nil, err
	}
	defer testenv.RemoveControlGroups(m.Cgroup)
	// The shell stays as process 1, to reap the shims.
	args := append([]string{"sh", "-c", `"$0" "$@"; exit`, program}, os.Args[1:]...)
	cmd := exec.CommandContext(ctx, "internal/test/testenv/isolate.sh", args...)
	cmd.Env = append(os.Environ(), machineVariable+"="+string(description))
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWPID, Pdeathsig: syscall.SIGKILL}
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, err
	}
	err = json.Unmarshal(out, &samples)
	return samples, err
}

// runInMachine is the program that [machine.boot] runs.
func runInMachine(ctx context.Context, o options, description string) error {
	var m machine
	if err := json.Unmarshal([]byte(description), &m); err != nil {
		return fmt.Errorf("cannot decode %s: %w", machineVariable, err)
	}
	if err := m.mount(); err != nil {
		return fmt.Errorf("cannot mount the machine's file systems: %w", err)
	}
	r := newResults()
	if err := m.measure(ctx, o, r); err != nil {
		return err
	}
	var samples []sample
	for _, measured := range r.order {
		for _, value := range r.values[measured.key][m.Subject] {
			samples = append(samples, sample{measured.key, measured.title, measured.unit, value})
		}
	}
	return json.NewEncoder(os.Stdout).Encode(samples)
}

func (m machine) measure(ctx context.Context, o options, r *results) error {
	if m.Policies {
		return measurePolicies(ctx, o, m, r)
	}
	if m.Commands {
		return measureCommands(ctx, o, m, r)
	}
	if m.Applications > 0 {
		return measureApplications(ctx, o, m, r)
	}
	return newAlternative(o, m, r).measure(ctx)
}

// mount adds to the mounts of isolate.sh, which has already replaced /run.
func (m machine) mount() error {
	if err := errors.Join(
		syscall.Mount("proc", "/proc", "proc", 0, ""),
		unshare.ConfineKubelet(), // dockerd also raises the limits of the kernel's keys
		mountInMemory(m.Dir, "c/state", "c/runc", "a/run", "run"),
		// dockerd creates /etc/docker, whatever its flags are.
		os.MkdirAll(m.path("etc/upper"), 0o755), os.MkdirAll(m.path("etc/work"), 0o755),
		os.WriteFile(m.path("etc/upper/resolv.conf"), []byte("nameserver "+machineAddress+"\n"), 0o644), // refuses every query
		syscall.Mount("overlay", "/etc", "overlay", 0, "lowerdir=/etc,upperdir="+m.path("etc/upper")+",workdir="+m.path("etc/work")),
	); err != nil {
		return err
	}
	bootID, err := os.ReadFile("/proc/sys/kernel/random/uuid")
	return errors.Join(err, os.WriteFile(m.path("run/boot_id"), bootID, 0o644),
		syscall.Mount(m.path("run/boot_id"), "/proc/sys/kernel/random/boot_id", "", syscall.MS_BIND, ""))
}
