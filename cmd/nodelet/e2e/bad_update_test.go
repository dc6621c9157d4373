package e2e

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/apimachinery/pkg/util/wait"

	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
)

// TestRealBadUpdate takes nginx, its backend and Redis through a good update, a crashing update, a reboot, and a
// revert. The Deployments are rolled back, while Redis holds its failed pod. No web request may fail except during the
// reboot, and no acknowledged write may be lost.
func TestRealBadUpdate(t *testing.T) {
	needs.Isolation(t)
	t.Parallel()
	if !inPrivateNetns(t) {
		return
	}
	bin := binary(t)
	for _, f := range testenv.Flavors(t) { // sequentially, because the subtests use the same Service IPs
		t.Run(string(f), func(t *testing.T) { testBadUpdate(t, testenv.ForTest(t, f), bin) })
	}
}

func testBadUpdate(t *testing.T, c *testenv.Containerd, bin string) {
	t.Helper()
	importShopImages(t, c, "nginx:1", "nginx:2", "nginx:broken", "redis:1", "redis:2", "redis:broken")
	s := &shopNode{node: newNode(t, bin, c.Endpoint()), acknowledged: sets.New[string]()}
	all := []string{"front-0", "backend-0", "backend-1", "redis-0", "redis-1"}
	s.start()
	s.rollOut("1", 0)
	s.eventually("the Services are reachable", s.reachable)
	stop := s.startClients()
	s.requireServing("1", all...)

	s.rollOut("2", 0)
	s.requireServing("2", all...)
	require.Contains(t, s.events(), "front-surge")
	s.awaitGone("front-surge")

	require.Regexp(t, `failed: .* exited \d+ times, last with code 127`, s.rollOut("broken", exitFailure))
	s.awaitRolledBack("front", "backend")
	s.awaitReady("backend-1")
	s.eventually("the failure shows the log", func() bool {
		out, err := s.command("rollout", "status", "deployment/front", "--run-dir", filepath.Join(s.dir, "run")).CombinedOutput()
		return err != nil && strings.Contains(string(out), "nginx: not found")
	})
	s.await("redis-1", "crashes", func(p *corev1.Pod) bool {
		exit := statusOf(p, "redis").LastTerminationState.Terminated
		return exit != nil && exit.ExitCode == 127
	})
	survivors := []string{"front-0", "backend-0", "backend-1", "redis-0"}
	s.requireServing("2", survivors...)

	stop()
	s.cutPowerAndBoot(c)
	for _, name := range survivors {
		s.awaitReady(name)
	}
	s.eventually("the Services are back", s.reachable)
	stop = s.startClients()
	s.requireServing("2", survivors...)
	require.Equal(t, "nodelet.local/redis:broken", s.pods()["redis-1"].Spec.Containers[0].Image, "Hold outlasts the reboot")

	s.rollOut("2", 0)
	s.awaitGone("front-surge")
	s.requireServing("2", all...)
	stop()

	t.Logf("%d web requests, %d acknowledged writes", s.served.Load(), s.written.Load())
	for _, name := range []string{"redis-0", "redis-1"} {
		out, err := exec.CommandContext(t.Context(), "redis-cli", "-e", "-h", s.pods()[name].Status.PodIP, "smembers", "orders").Output()
		require.NoError(t, err)
		require.NotEmpty(t, strings.Fields(string(out)), name)
		s.acknowledged.Delete(strings.Fields(string(out))...)
	}
	require.Empty(t, s.acknowledged, "acknowledged writes were lost")
}

// importShopImages imports versions of nginx and Redis, such as nginx:1. An image with the tag broken lacks the program.
func importShopImages(t *testing.T, c *testenv.Containerd, names ...string) {
	t.Helper()
	builders := map[string]func(context.Context, string) (v1.Image, error){"nginx": testenv.Nginx, "redis": testenv.Redis}
	images := map[string]v1.Image{}
	for _, name := range names {
		program, tag, _ := strings.Cut(name, ":")
		build := builders[program]
		if tag == "broken" {
			build = testenv.Busybox
		}
		image, err := build(t.Context(), tag)
		require.NoError(t, err)
		images["nodelet.local/"+name] = image
	}
	require.NoError(t, c.Import(t.Context(), images))
}

// shopNode is a node that runs testdata/shop.yaml, and the results of its clients.
type shopNode struct {
	*node

	served, written atomic.Int64
	// The Redis client owns these while it runs.
	order        int
	acknowledged sets.Set[string]
}

// rollOut runs apply --wait for a version, and returns its output.
func (s *shopNode) rollOut(tag string, exitCode int) string {
	s.t.Helper()
	return s.applyAndWait("shop", editedFile(s.t, "testdata/shop.yaml", "TAG", tag), exitCode)
}

// requireServing waits until pods are ready with a version, as after a retry, and checks that both clients make progress.
func (s *shopNode) requireServing(tag string, names ...string) {
	s.t.Helper()
	for _, name := range names {
		s.await(name, "ready with version "+tag, func(p *corev1.Pod) bool {
			return isReady(p) && strings.HasSuffix(p.Status.ContainerStatuses[0].Image, ":"+tag)
		})
	}
	served, written := s.served.Load(), s.written.Load()
	s.eventually("the clients make progress", func() bool { return s.served.Load() > served+50 && s.written.Load() > written+50 })
	version, err := getPage(time.Minute)
	require.NoError(s.t, err)
	require.Equal(s.t, tag, version)
}

func (*shopNode) reachable() bool {
	_, err := getPage(time.Second)
	return err == nil
}

// startClients starts a web and a Redis client. Each sends at most 200 requests a second, one at a time, and never retries.
func (s *shopNode) startClients() (stop func()) {
	const pause = 5 * time.Millisecond
	ctx, cancel := context.WithCancel(s.t.Context())
	var clients sync.WaitGroup
	loop := func(request func()) { clients.Go(func() { wait.Until(request, pause, ctx.Done()) }) }
	loop(func() {
		if _, err := getPage(time.Minute); err != nil {
			s.t.Errorf("a web request failed at %s: %v", time.Now().Format(time.StampMicro), err)
		}
		s.served.Add(1)
	})
	loop(func() {
		s.order++
		if id := strconv.Itoa(s.order); addOrder(id) {
			s.acknowledged.Insert(id)
			s.written.Add(1)
		}
	})
	stop = func() { cancel(); clients.Wait() }
	s.t.Cleanup(stop)
	return stop
}

// getPage returns the version of the backend.
func getPage(timeout time.Duration) (string, error) {
	return testenv.HTTPGet("http://10.96.0.80/", timeout)(context.Background())
}

// addOrder reports whether Redis acknowledged a write.
func addOrder(id string) bool {
	conn, err := net.DialTimeout("tcp", "10.96.0.81:6379", 5*time.Second)
	if err != nil {
		return false
	}
	defer func() { _ = conn.Close() }()
	_ = conn.SetDeadline(time.Now().Add(5 * time.Second))
	fmt.Fprintf(conn, "SADD orders %s\r\n", id)
	reply, _ := bufio.NewReader(conn).ReadString('\n')
	return reply == ":1\r\n"
}
