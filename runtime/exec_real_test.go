package runtime_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
)

// processesOf returns the processes in the cgroup of a container, by ID.
func processesOf(t *testing.T, containerID string) map[int]string {
	t.Helper()
	files, err := filepath.Glob("/proc/[0-9]*/cgroup")
	require.NoError(t, err)
	found := map[int]string{}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil || !strings.Contains(string(text), containerID) {
			continue
		}
		pid, err := strconv.Atoi(filepath.Base(filepath.Dir(file)))
		require.NoError(t, err)
		cmdline, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
		found[pid] = strings.ReplaceAll(string(cmdline), "\x00", " ")
	}
	return found
}

func parentOf(t *testing.T, pid int) int {
	t.Helper()
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	require.NoError(t, err)
	fields := strings.Fields(string(text[strings.LastIndexByte(string(text), ')')+1:]))
	parent, err := strconv.Atoi(fields[1])
	require.NoError(t, err)
	return parent
}

func openFiles(t *testing.T, pid int) int {
	t.Helper()
	entries, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", pid))
	require.NoError(t, err)
	return len(entries)
}

// containerdPID returns the process ID of the containerd whose files are in a directory.
func containerdPID(t *testing.T, dir string) int {
	t.Helper()
	files, err := filepath.Glob("/proc/[0-9]*/cmdline")
	require.NoError(t, err)
	for _, file := range files {
		text, err := os.ReadFile(file)
		cmdline := strings.Split(string(text), "\x00")
		if err == nil && filepath.Base(cmdline[0]) == "containerd" && strings.Contains(string(text), dir) {
			pid, err := strconv.Atoi(filepath.Base(filepath.Dir(file)))
			require.NoError(t, err)
			return pid
		}
	}
	t.Fatalf("no containerd runs in %s", dir)
	return 0
}

// TestRealExec checks output and exit codes, and that a timed-out command leaks no processes or descriptors (INV-26).
func TestRealExec(t *testing.T) {
	needs.Isolation(t)
	for _, flavor := range testenv.Flavors(t) {
		t.Run(string(flavor), func(t *testing.T) {
			r := newRealClient(t, flavor)
			_, ids := r.start(t, newPod("exec", shell("main", "while :; do sleep 0.5; done")))
			id := ids["main"]
			ctx := t.Context()
			run := func(timeout time.Duration, command ...string) (string, int, error) {
				return r.ExecSync(ctx, id, command, timeout, 100)
			}

			output, code, err := run(time.Minute, "sh", "-c", "echo out; echo err >&2; exit 7")
			require.NoError(t, err)
			require.Equal(t, "out\nerr\n", output)
			require.Equal(t, 7, code)
			output, code, err = run(time.Minute, "sh", "-c", "yes | head -c 5000; echo done >&2")
			require.NoError(t, err)
			require.Zero(t, code)
			require.Len(t, output, 100)
			_, _, err = run(time.Minute, "/no/such/program")
			require.Equal(t, pod.ClassUnknown, pod.ClassOf(err), "the command must fail to start: %v", err)

			// countExecProcesses counts the container's processes, excluding the main shell and its sleep.
			countExecProcesses := func() int {
				n := 0
				for _, cmdline := range processesOf(t, id) {
					if strings.Contains(cmdline, "sleep") && cmdline != "sleep 0.5 " && !strings.Contains(cmdline, "while :; do sleep 0.5; done") {
						n++
					}
				}
				return n
			}
			// SIGKILL is asynchronous: a killed process is listed until it gets a CPU. A leaked process sleeps far longer.
			awaitKilled := func() {
				t.Helper()
				require.EventuallyWithT(t, func(collect *assert.CollectT) {
					assert.Zero(collect, countExecProcesses(), "%v", processesOf(t, id))
				}, 10*time.Second, 50*time.Millisecond)
			}
			require.Zero(t, countExecProcesses())
			mainPID := 0
			processes := processesOf(t, id)
			for pid, cmdline := range processes {
				// Between fork and exec, the shell's child has the same command line.
				if strings.HasPrefix(cmdline, "sh ") && processes[parentOf(t, pid)] == "" {
					mainPID = pid
				}
			}
			require.NotZero(t, mainPID)
			shim, daemon := parentOf(t, mainPID), containerdPID(t, r.containerd.Dir())
			shimFiles, daemonFiles := openFiles(t, shim), openFiles(t, daemon)
			for _, script := range []string{
				"sleep 1000", "sleep 1001 & sleep 1002; true", "(sleep 1003 &) ; sleep 1004", "trap '' TERM; while :; do sleep 1005; done",
			} {
				// ExecSync stops searching for a command two seconds after its timeout. A busy machine needs longer to start a dozen.
				const rounds, concurrent = 4, 3
				for range rounds {
					var all sync.WaitGroup
					for range concurrent {
						all.Go(func() {
							_, _, err := run(time.Second, "sh", "-c", script)
							if pod.ClassOf(err) != pod.ClassDeadline {
								t.Errorf("%s: %v", script, err)
							}
						})
					}
					all.Wait()
				}
			}
			// Of two identical commands, one changes its command line immediately, as a shell does when it execs its
			// last command. Its orphans must be killed too.
			var both sync.WaitGroup
			for range 2 {
				both.Go(func() {
					_, _, err := run(time.Second, "sh", "-c", "if mkdir /first; then (sleep 1007 &); exec sleep 1008; fi; sleep 1009; true")
					if pod.ClassOf(err) != pod.ClassDeadline {
						t.Errorf("identical commands: %v", err)
					}
				})
				require.EventuallyWithT(t, func(collect *assert.CollectT) {
					assert.DirExists(collect, fmt.Sprintf("/proc/%d/root/first", mainPID))
				}, time.Minute, 5*time.Millisecond)
			}
			both.Wait()
			awaitKilled()
			// The main process exits in time, so its exit code is returned despite the orphan.
			output, code, err = run(3*time.Second, "sh", "-c", "echo said; sleep 1006 & exit 7")
			require.NoError(t, err)
			require.Equal(t, "said\n", output)
			require.Equal(t, 7, code)
			awaitKilled()
			require.Eventually(t, func() bool { return len(processesOf(t, id)) <= 2 }, time.Minute, 50*time.Millisecond, "zombies must be reaped too: %v", processesOf(t, id))
			require.Eventually(t, func() bool { return openFiles(t, shim) <= shimFiles+2 && openFiles(t, daemon) <= daemonFiles+5 }, time.Minute, 50*time.Millisecond,
				"descriptor leak: shim %d -> %d, containerd %d -> %d", shimFiles, openFiles(t, shim), daemonFiles, openFiles(t, daemon))

			// Processes in other sessions survive, regardless of when they started.
			_, code, err = run(time.Minute, "sh", "-c", "setsid sleep 2000 >/dev/null 2>&1 &")
			require.NoError(t, err)
			require.Zero(t, code)
			_, _, err = run(time.Second, "sleep", "1000")
			require.Equal(t, pod.ClassDeadline, pod.ClassOf(err))
			require.Eventually(t, func() bool { return countExecProcesses() == 1 }, time.Minute, 50*time.Millisecond)

			// A canceled command is killed too.
			execCtx, abort := context.WithCancel(ctx)
			execErr := make(chan error, 1)
			go func() {
				_, _, err := r.ExecSync(execCtx, id, []string{"sleep", "3000"}, time.Hour, 100)
				execErr <- err
			}()
			require.Eventually(t, func() bool { return countExecProcesses() == 2 }, time.Minute, 50*time.Millisecond)
			abort()
			require.Equal(t, pod.ClassCancelled, pod.ClassOf(<-execErr))
			require.Eventually(t, func() bool { return countExecProcesses() == 1 }, time.Minute, 50*time.Millisecond)

			// A runtime outage is not a command failure.
			require.NoError(t, r.containerd.Kill9(ctx))
			_, _, err = run(time.Second, "true")
			require.Equal(t, pod.ClassUnavailable, pod.ClassOf(err), "%v", err)
			require.NoError(t, r.containerd.Restart(ctx))
		})
	}
}
