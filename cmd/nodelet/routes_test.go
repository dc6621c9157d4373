package main

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/cmd/nodelet/internal/client"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/node/cgroups"
	"nodelet.dev/nodelet/internal/source/checkpoint"
	"nodelet.dev/nodelet/internal/store"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
	"nodelet.dev/nodelet/internal/test/unshare"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// Every route must give the result that the sequence states, and so all routes give the same result.
func TestReleasesAreAlikeByEveryRoute(t *testing.T) {
	needs.Long(t)
	unshare.Require(t)
	t.Parallel()
	for name, sequence := range releaseSequences() {
		for _, route := range []string{"apply", "file", "url"} {
			t.Run(name+"/"+route, func(t *testing.T) {
				t.Parallel()
				m := newRouteMachine(t, route)
				for i, step := range sequence {
					m.play(step)
					require.EventuallyWithT(t, func(c *assert.CollectT) {
						m.requireRolledOut(c)
						assert.Equal(c, step.ran, m.hooksRun(), "the hooks that have run")
						assert.ElementsMatch(c, strings.Fields(step.inForce), m.inForce(c), "the objects in force")
					}, time.Minute, 100*time.Millisecond, "step %d", i+1)
				}
			})
		}
	}
}

// routeMachine is an agent process with a fake runtime, which gets its releases by one route.
type routeMachine struct {
	t          *testing.T
	route, dir string
	url        string
	served     atomic.Pointer[string]
	fetches    atomic.Int32
	cri        *fakecri.Server
	agent      *exec.Cmd
	client     *client.Client
}

func newRouteMachine(t *testing.T, route string) *routeMachine {
	t.Helper()
	dir, err := os.MkdirTemp("/tmp", "nr") //nolint:usetesting // t.TempDir is too long for a unix socket
	require.NoError(t, err)
	m := &routeMachine{t: t, route: route, dir: dir, cri: fakecri.New(fakecri.Options{PullAny: true}), client: client.New(dir + "/run")}
	require.NoError(t, m.cri.Listen(dir+"/cri.sock"))
	require.NoError(t, os.Mkdir(dir+"/m", 0o700))
	m.served.Store(new("{apiVersion: v1, kind: List, items: []}"))
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		m.fetches.Add(1)
		http.ServeContent(w, r, "", time.Time{}, strings.NewReader(*m.served.Load()))
	}))
	m.url = server.URL
	t.Cleanup(func() {
		m.stop()
		server.Close()
		m.cri.Close()
		testenv.RemoveControlGroups(cgroups.DefaultRoot(dir+"/root", config.Default().RootDirectory))
		require.NoError(t, os.RemoveAll(dir))
	})
	m.start()
	return m
}

func (m *routeMachine) command(args ...string) *exec.Cmd {
	cmd := exec.Command("nodelet", args...)
	cmd.Env = append(os.Environ(), "NODELET_ROOT_DIR="+m.dir+"/root", "NODELET_RUN_DIR="+m.dir+"/run", "NODELET_STATIC_POD_PATH="+m.dir+"/m",
		"DBUS_SYSTEM_BUS_ADDRESS="+testenv.PrivateBusAddress(m.dir))
	return cmd
}

func (m *routeMachine) run(args ...string) {
	out, err := m.command(args...).CombinedOutput()
	require.NoError(m.t, err, "%s", out)
}

func (m *routeMachine) start() {
	settings := "apiVersion: config.nodelet.dev/v1alpha1\nkind: NodeletConfiguration\n"
	if m.route == "url" {
		settings += "httpCheckFrequency: 1s\nstaticPodURL: " + m.url
	}
	require.NoError(m.t, os.WriteFile(m.dir+"/config.yaml", []byte(settings), 0o600))
	m.agent = m.command("run", "--config", m.dir+"/config.yaml", "--pod-logs-dir", m.dir+"/logs", "--node-name", "edge",
		"--runtime-endpoint", "unix://"+m.dir+"/cri.sock")
	m.agent.Stderr = m.t.Output()
	require.NoError(m.t, m.agent.Start())
	require.EventuallyWithT(m.t, m.requireRolledOut, time.Minute, 50*time.Millisecond)
}

func (m *routeMachine) stop() {
	if m.agent != nil {
		require.NoError(m.t, errors.Join(m.agent.Process.Signal(syscall.SIGTERM), m.agent.Wait()))
		m.agent = nil
	}
}

func (m *routeMachine) play(step releaseStep) {
	if step.whileDown {
		m.stop()
		m.cri.Reboot()
		require.NoError(m.t, m.cri.Resume())
	}
	if step.delete != "" {
		m.run(strings.Fields("delete " + step.delete)...)
	}
	if step.manifest != "" {
		m.deliver(step.manifest)
	}
	if step.whileDown {
		m.start()
	}
}

func (m *routeMachine) deliver(manifest string) {
	next := m.dir + "/next.yaml"
	require.NoError(m.t, os.WriteFile(next, []byte(manifest), 0o600))
	switch m.route {
	case "apply":
		m.run("apply", "--name", "shop", "-f", next)
	case "file":
		require.NoError(m.t, os.Rename(next, m.dir+"/m/shop.yaml"))
	default:
		m.served.Store(&manifest)
		delivered := m.fetches.Load() + 2 // the second fetch shows that the agent has finished the first
		require.Eventually(m.t, func() bool { return m.agent == nil || m.fetches.Load() >= delivered }, time.Minute, 20*time.Millisecond)
	}
}

// requireRolledOut requires that the agent has read its sources, and that no Job is about to run.
func (m *routeMachine) requireRolledOut(c *assert.CollectT) {
	list, err := m.client.Rollouts(m.t.Context(), true)
	require.NoError(c, err)
	require.Empty(c, list.Pending)
	require.False(c, list.Partial)
	for _, r := range list.Items {
		require.False(c, r.Kind == "Job" && r.Phase == apps.RolloutProgressing, "%s: %s", r.Name, r.Reason)
	}
}

// hooksRun returns the containers of hooks in the order of their starts.
func (m *routeMachine) hooksRun() string {
	var names []string
	for _, call := range m.cri.Calls() {
		if call.RPC == "StartContainer" && call.Container != "web" {
			names = append(names, call.Container)
		}
	}
	return strings.Join(names, " ")
}

// inForce returns the names of the objects in a copy of the state file, each Secret with its value.
func (m *routeMachine) inForce(c *assert.CollectT) (names []string) {
	state, err := os.ReadFile(m.dir + "/root/state.db")
	require.NoError(c, err)
	again, err := os.ReadFile(m.dir + "/root/state.db")
	require.NoError(c, err)
	require.True(c, slices.Equal(state, again), "the agent is writing")
	path := filepath.Join(m.dir, "copy.db")
	require.NoError(c, os.WriteFile(path, state, 0o600))
	db, err := store.Open(path)
	require.NoError(c, err)
	defer func() { assert.NoError(c, db.Close()) }()
	for _, byOrigin := range checkpoint.Open(db, objects.NewCache()).LastGood(nil) {
		for _, list := range byOrigin {
			for _, o := range list {
				name := o.GetName()
				if secret, isSecret := o.(*corev1.Secret); isSecret {
					name += "=" + secret.StringData["k"]
				}
				names = append(names, name)
			}
		}
	}
	return names
}

func TestFileThatComesBackStartsOnlyItsNewVersion(t *testing.T) {
	unshare.Require(t)
	t.Parallel()
	m := newRouteMachine(t, "file")
	release := func(version int) {
		m.deliver(chartWeb(version) + chartHook("Job", "seed", "pre-install"))
		m.run("rollout", "status", "deployment/web", "--timeout", "1m")
	}
	release(1)
	require.NoError(t, os.Remove(m.dir+"/m/shop.yaml"))
	require.Eventually(t, func() bool {
		pods, err := m.client.Pods(t.Context())
		return err == nil && len(pods) == 0
	}, time.Minute, 100*time.Millisecond)
	before := len(m.cri.Calls())
	release(2)
	var created []string
	for _, call := range m.cri.Calls()[before:] {
		if request, is := call.Request.(*runtimeapi.CreateContainerRequest); is {
			created = append(created, request.GetConfig().GetImage().GetUserSpecifiedImage())
		}
	}
	require.Equal(t, []string{"web:2"}, created)
}

func TestUndoAndDeleteExplainTheOtherRoutes(t *testing.T) {
	unshare.Require(t)
	t.Parallel()
	for _, c := range []struct{ route, app, undo, delete string }{
		{"file", "shop", "put the earlier version into /tmp/", "use nodelet delete -f /tmp/"},
		{"url", "url", "publish the earlier manifest", "publish a List without items"},
	} {
		m := newRouteMachine(t, c.route)
		m.deliver(chartWeb(1))
		for args, advice := range map[string]string{
			"rollout undo " + c.app: c.undo, "delete --name " + c.app: c.delete,
			"rollout undo typo": `"typo" is not installed; nodelet applications lists`,
		} {
			out, err := m.command(strings.Fields(args)...).CombinedOutput()
			assert.Contains(t, string(out), advice, args)
			require.Error(t, err, args)
		}
	}
}
