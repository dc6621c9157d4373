package e2e

import (
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"

	"nodelet.dev/nodelet/runtime/fakecri"
)

// serviceManager is a fake systemd that listens on NOTIFY_SOCKET.
type serviceManager struct {
	conn *net.UnixConn

	mu       sync.Mutex // guards messages
	messages []string
}

// startServiceManager starts a fake service manager with a short watchdog interval, for agents that are started afterwards.
func startServiceManager(t *testing.T, n *node) *serviceManager {
	t.Helper()
	socket := filepath.Join(n.dir, "notify")
	conn, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: socket, Net: "unixgram"})
	require.NoError(t, err)
	m := &serviceManager{conn: conn}
	var reading sync.WaitGroup
	reading.Go(m.read)
	t.Cleanup(func() {
		require.NoError(t, conn.Close())
		reading.Wait()
	})
	t.Setenv("NOTIFY_SOCKET", socket)
	t.Setenv("WATCHDOG_USEC", "300000")
	return m
}

func (m *serviceManager) read() {
	buf := make([]byte, 4096)
	for {
		size, err := m.conn.Read(buf)
		if err != nil {
			return // the socket is closed
		}
		m.mu.Lock()
		m.messages = append(m.messages, string(buf[:size]))
		m.mu.Unlock()
	}
}

// since returns the messages starting at index from.
func (m *serviceManager) since(from int) []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return append([]string(nil), m.messages[from:]...)
}

func countPrefix(messages []string, prefix string) int {
	found := 0
	for _, text := range messages {
		if strings.HasPrefix(text, prefix) {
			found++
		}
	}
	return found
}

// awaitWatchdog waits for five more watchdog pings.
func (m *serviceManager) awaitWatchdog(n *node, why string) {
	n.t.Helper()
	from := len(m.since(0))
	n.eventually("watchdog pings: "+why, func() bool { return countPrefix(m.since(from), "WATCHDOG=1") >= 5 })
}

// awaitMessage waits for a message with the prefix, at or after index from.
func (m *serviceManager) awaitMessage(n *node, from int, prefix string) {
	n.t.Helper()
	n.eventually(prefix, func() bool { return countPrefix(m.since(from), prefix) > 0 })
}

// TestServiceManager checks the sd_notify messages. READY=1 is sent once the state is loaded and the socket is served.
// Neither it nor the watchdog pings depend on the runtime.
func TestServiceManager(t *testing.T) {
	cri := fakecri.New(fakecri.Options{PullAny: true})
	t.Cleanup(cri.Close)
	n := newNodeWithoutRuntime(t, binary(t))
	m := startServiceManager(t, n)
	waiting := "STATUS=waiting for runtime at " + n.endpoint

	n.apply("web", webPod)
	n.start()
	m.awaitMessage(n, 0, "READY=1")
	require.Equal(t, "READY=1", m.since(0)[0], "readiness does not wait for the runtime")
	m.awaitMessage(n, 0, waiting)
	m.awaitWatchdog(n, "without a runtime")

	unblock := cri.Inject(fakecri.Fault{RPC: "PullImage", Times: -1, Mode: fakecri.HangBefore})
	require.NoError(t, cri.Listen(strings.TrimPrefix(n.endpoint, "unix://")))
	m.awaitMessage(n, 0, "STATUS=1 pod, runtime ready")
	m.awaitWatchdog(n, "during a pull that hangs")
	unblock()

	mark := len(m.since(0))
	n.stop()
	m.awaitMessage(n, mark, "STOPPING=1")
	require.Zero(t, countPrefix(m.since(mark), "READY=1"))
	require.Contains(t, m.since(mark), "STATUS=stopping; pods keep running")
	require.Zero(t, countPrefix(m.since(mark), waiting), "a stopping agent does not report a missing runtime")

	n.start()
	n.awaitReady("web")
	n.kill()
	cri.Crash()
	mark = len(m.since(0))
	n.start()
	m.awaitMessage(n, mark, "READY=1")
	require.Contains(t, n.pods(), "web", "ready means that the state is loaded and the socket is served")

	require.NoError(t, cri.Resume())
	m.awaitMessage(n, mark, "STATUS=1 pod, runtime ready")
	n.remove("web")
	m.awaitMessage(n, mark, "STATUS=0 pods, runtime ready")
	for name, fault := range map[string]func() func(){
		"the runtime hangs":       func() func() { return cri.Inject(fakecri.Fault{Times: -1, Mode: fakecri.HangBefore}) },
		"the runtime has crashed": func() func() { cri.Crash(); return func() { require.NoError(t, cri.Resume()) } },
	} {
		mark = len(m.since(0))
		clearFault := fault()
		m.awaitMessage(n, mark, waiting)
		m.awaitWatchdog(n, name)
		mark = len(m.since(0))
		clearFault()
		m.awaitMessage(n, mark, "STATUS=0 pods, runtime ready")
	}
}

// TestServiceManagerWithNewerState: with an unsupported state format, the agent becomes ready, pings the watchdog, and
// reports why it manages no pods.
func TestServiceManagerWithNewerState(t *testing.T) {
	n := newNodeWithoutRuntime(t, binary(t))
	n.startFakeCRI()
	n.start()
	n.eventually("the agent responds", func() bool { return n.pods() != nil })
	n.stop()
	setStateFormat := func(value []byte) (old []byte) {
		db, err := bbolt.Open(filepath.Join(n.dir, "root", "state.db"), 0o600, nil)
		require.NoError(t, err)
		require.NoError(t, db.Update(func(tx *bbolt.Tx) error {
			meta := tx.Bucket([]byte("meta"))
			old = append(old, meta.Get([]byte("format"))...)
			return meta.Put([]byte("format"), value)
		}))
		require.NoError(t, db.Close())
		return old
	}
	originalFormat := setStateFormat([]byte("7"))
	m := startServiceManager(t, n)
	n.start()
	m.awaitMessage(n, 0, "READY=1")
	m.awaitMessage(n, 0, "STATUS=not managing pods: ")
	m.awaitWatchdog(n, "with an unsupported state format")
	mark := len(m.since(0))
	n.stop()
	m.awaitMessage(n, mark, "STOPPING=1")
	setStateFormat(originalFormat)
}

// TestWatchdogSettings: an invalid watchdog interval is an error.
func TestWatchdogSettings(t *testing.T) {
	n := newNodeWithoutRuntime(t, binary(t))
	t.Setenv("WATCHDOG_USEC", "often")
	text := requireExit(t, exitFailure, n.bin, "run", "--config", n.config(), "--root-dir", filepath.Join(n.dir, "root"), "--run-dir", filepath.Join(n.dir, "run"))
	require.Contains(t, text, "nodelet: cannot read the watchdog interval from WATCHDOG_USEC")
}

// TestServiceManagerReload: a reload sends RELOADING=1 with the timestamp that Type=notify-reload requires, and then
// READY=1, even if the configuration is invalid.
func TestServiceManagerReload(t *testing.T) {
	n := newNodeWithoutRuntime(t, binary(t))
	n.startFakeCRI()
	m := startServiceManager(t, n)
	n.start()
	m.awaitMessage(n, 0, "READY=1")
	good, err := os.ReadFile(n.config())
	require.NoError(t, err)
	for _, text := range []string{string(good), "nonsense: [", string(good)} {
		require.NoError(t, os.WriteFile(n.config(), []byte(text), 0o600))
		mark := len(m.since(0))
		require.NoError(t, n.process.Process.Signal(syscall.SIGHUP))
		m.awaitMessage(n, mark, "READY=1")
		steps := slices.DeleteFunc(m.since(mark), func(text string) bool {
			return !strings.HasPrefix(text, "READY=") && !strings.HasPrefix(text, "RELOADING=")
		})
		require.Len(t, steps, 2)
		require.Regexp(t, `^RELOADING=1\nMONOTONIC_USEC=[1-9]\d+\n$`, steps[0])
		require.Equal(t, "READY=1", steps[1])
	}
	m.awaitWatchdog(n, "after a reload that failed")
}
