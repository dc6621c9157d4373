package agent

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// editHosts appends a line to the hosts file of web-0, as a start script does, and returns a function that reads the file.
func editHosts(s *testAgent) (read func() string) {
	file := filepath.Join(s.cfg.RootDirectory, "pods", string(s.uid("web-0")), "etc-hosts")
	read = func() string { return contentOf(file) }
	require.NoError(s, os.WriteFile(file, []byte(read()+"192.0.2.21 storage\n"), 0o600))
	return read
}

func TestWhichStartsUndoAnEditOfTheHostsFile(t *testing.T) {
	needs.Long(t)
	crash := func(container string) func(*webFixture) {
		return func(r *webFixture) {
			require.NoError(r, r.cri.ExitNamed(fakecri.ContainerKey{UID: string(r.uid("web-0")), Name: container}, 1, "Error"))
		}
	}
	for name, c := range map[string]struct {
		event     func(*webFixture)
		keepsEdit bool
	}{
		"swap":             {func(r *webFixture) { r.startRollout("image main 2") }, false},
		"crash":            {crash("helper"), false},
		"injected sidecar": {crash("log"), true},
		"debug container": {func(r *webFixture) {
			debugger := corev1.EphemeralContainer{Name: "debugger", Image: "tools:1"}
			require.NoError(r, r.a.Inspection().AddDebugContainer(r.Context(), r.uid("web-0"), debugger))
			r.advance(time.Minute)
			require.Contains(r, r.images("web-0"), "debugger=")
		}, true},
		"agent restart": {func(r *webFixture) { r.restart() }, true},
	} {
		t.Run(name, func(t *testing.T) {
			withWebApp(t, newWebApp("StatefulSet").edit("label logs v2"), func(r *webFixture) {
				read := editHosts(r.testAgent)
				edited := read()
				c.event(r)
				r.apply("")
				require.True(r, r.ready("web-0"))
				require.Equal(r, c.keepsEdit, read() == edited, read())
				require.Contains(r, read(), r.getPod("web-0").Status.PodIP+"\tweb-0")
			})
		})
	}
}

// The successor is created first, and the old container may need its line for its last writes.
func TestStoppingContainerKeepsItsEditOfTheHostsFile(t *testing.T) {
	withWebApp(t, newWebApp("StatefulSet"), func(r *webFixture) {
		read := editHosts(r.testAgent)
		r.startRollout("image main 2")
		r.advance(time.Second)
		require.Len(r, r.calls("StopContainer", "web-0"), 1)
		require.Contains(r, read(), "storage")
	})
}

func TestInjectedContainerThatStartsFirstGetsTheAddressOfANewSandbox(t *testing.T) {
	withRecreatedPod(t, nil, func(r *rolloutFixture) {
		r.setSidecarSet("logs", "selector: {matchLabels: {app: web}}\ninitContainers: [{name: wait, image: 'tool:1', command: [sleep, '100']}]")
		r.apply()
		read := editHosts(r.testAgent)
		r.reboot()
		require.Equal(r, "wait=tool:1", r.images("web-0"))
		require.NotContains(r, read(), "storage")
	})
}
