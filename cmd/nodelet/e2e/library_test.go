package e2e

import (
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
	"nodelet.dev/nodelet/runtime/convert"
	"nodelet.dev/nodelet/runtime/fakecri"
)

const libraryPod = `
apiVersion: v1
kind: Pod
metadata: {name: NAME, labels: {app: NAME}}
spec:
  terminationGracePeriodSeconds: 1
  containers: [{name: app, image: IMAGE, command: [sleep, "3600"]}]
`

const librarySidecars = `
apiVersion: apps.kruise.io/v1beta1
kind: SidecarSet
metadata: {name: logs}
spec:
  selector: {matchLabels: {app: web}}
  containers: [{name: logger, image: IMAGE, command: [sleep, "3600"]}]
`

// miniAgent is a process of cmd/miniagent.
type miniAgent struct {
	*node   // the nodelet beside it
	program string
	dir     string
	cri     runtimeapi.RuntimeServiceClient
	process *exec.Cmd
}

func (m *miniAgent) start() {
	m.process = exec.Command(m.program, "-endpoint", m.endpoint, "-manifests", m.dir, "-root", filepath.Join(m.dir, "root"))
	m.process.Stderr = m.t.Output()
	require.NoError(m.t, m.process.Start())
}

func (m *miniAgent) kill() {
	_ = m.process.Process.Kill()
	_ = m.process.Wait()
}

func (m *miniAgent) write(name, text string, replacements ...string) {
	text = strings.NewReplacer(append(replacements, "NAME", name, "IMAGE", testenv.BusyboxImage)...).Replace(text)
	require.NoError(m.t, os.WriteFile(filepath.Join(m.dir, "new"), []byte(text), 0o600))
	require.NoError(m.t, os.Rename(filepath.Join(m.dir, "new"), filepath.Join(m.dir, name+".yaml")))
}

// containers returns the IDs of the running containers, by OWNER/POD/CONTAINER.
func (m *miniAgent) containers() map[string]string {
	list, err := m.cri.ListContainers(m.t.Context(), &runtimeapi.ListContainersRequest{Filter: &runtimeapi.ContainerFilter{
		State: &runtimeapi.ContainerStateValue{State: runtimeapi.ContainerState_CONTAINER_RUNNING},
	}})
	require.NoError(m.t, err)
	ids := map[string]string{}
	for _, c := range list.GetContainers() {
		owner := "mini"
		if _, ours := convert.Owned(c.GetLabels()); ours {
			owner = "nodelet"
		}
		name := owner + "/" + c.GetLabels()[convert.LabelPodName] + "/" + c.GetMetadata().GetName()
		require.NotContains(m.t, ids, name, "two instances run at once")
		ids[name] = c.GetId()
	}
	return ids
}

// awaitChange waits until the named containers have started, stopped or been replaced, and requires that no other has.
func (m *miniAgent) awaitChange(before map[string]string, count int, names ...string) (after map[string]string) {
	m.t.Helper()
	m.eventually(fmt.Sprint("a change of ", names), func() bool {
		after = m.containers()
		return len(after) == count && !slices.ContainsFunc(names, func(name string) bool { return after[name] == before[name] })
	})
	others := func(all map[string]string) map[string]string {
		all = maps.Clone(all)
		maps.DeleteFunc(all, func(name, _ string) bool { return slices.Contains(names, name) })
		return all
	}
	require.Equal(m.t, others(before), others(after))
	return after
}

// testMiniAgent runs the miniature agent beside a nodelet that has a pod of the same name.
func testMiniAgent(t *testing.T, endpoint string, conn *grpc.ClientConn) {
	t.Helper()
	needs.Build(t)
	m := &miniAgent{
		node: newNode(t, binary(t), endpoint), dir: t.TempDir(), cri: runtimeapi.NewRuntimeServiceClient(conn),
		program: filepath.Join(t.TempDir(), "miniagent"),
	}
	shellOutput(t, repoRoot, `go build -ldflags '-s -w' -o "$PROGRAM" ./cmd/miniagent`, "PROGRAM="+m.program)
	m.write("web", libraryPod)
	m.write("old", libraryPod)
	m.write("logs", librarySidecars)
	m.start()
	defer m.kill()
	ids := m.awaitChange(map[string]string{}, 3, "mini/web/app", "mini/web/logger", "mini/old/app")

	m.apply("web", strings.NewReplacer("NAME", "web", "IMAGE", testenv.BusyboxImage).Replace(libraryPod))
	m.node.start()
	ids = m.awaitChange(ids, 4, "nodelet/web/app")

	m.write("logs", librarySidecars, "IMAGE", imageTwo)
	ids = m.awaitChange(ids, 4, "mini/web/logger")
	m.write("web", libraryPod, "IMAGE", imageTwo)
	ids = m.awaitChange(ids, 4, "mini/web/app")
	m.write("web", libraryPod, "IMAGE", imageTwo, "spec:", "spec:\n  hostname: renamed")
	ids = m.awaitChange(ids, 4, "mini/web/app", "mini/web/logger")

	m.kill() // without its state file, it adopts one pod and removes the other
	require.NoError(t, os.Remove(filepath.Join(m.dir, "root", "state.db")))
	require.NoError(t, os.Remove(filepath.Join(m.dir, "old.yaml")))
	m.start()
	ids = m.awaitChange(ids, 3, "mini/old/app")

	require.NoError(t, m.process.Process.Signal(syscall.SIGTERM))
	require.NoError(t, m.process.Wait())
	require.Equal(t, ids, m.containers(), "pods outlive the agent")
	require.NoError(t, os.Remove(filepath.Join(m.dir, "web.yaml")))
	m.start()
	m.awaitChange(ids, 1, "mini/web/app", "mini/web/logger")
	m.eventually("only nodelet's sandbox", func() bool {
		list, err := m.cri.ListPodSandbox(t.Context(), &runtimeapi.ListPodSandboxRequest{})
		return err == nil && len(list.GetItems()) == 1
	})
}

func TestMiniAgent(t *testing.T) {
	t.Parallel()
	fake, socket := fakecri.New(fakecri.Options{PullAny: true}), filepath.Join(t.TempDir(), "cri.sock")
	t.Cleanup(fake.Close)
	require.NoError(t, fake.Listen(socket))
	conn, err := fake.Dial()
	require.NoError(t, err)
	defer func() { require.NoError(t, conn.Close()) }()
	testMiniAgent(t, socket, conn)
}

func TestRealMiniAgent(t *testing.T) {
	needs.Isolation(t)
	for _, flavor := range testenv.Flavors(t) {
		t.Run(string(flavor), func(t *testing.T) {
			t.Parallel()
			c := testenv.ForTest(t, flavor)
			importImageTwo(t, c)
			conn, err := c.Dial()
			require.NoError(t, err)
			defer func() { require.NoError(t, conn.Close()) }()
			testMiniAgent(t, c.Endpoint(), conn)
		})
	}
}
