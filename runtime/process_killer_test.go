package runtime

import (
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// A process outside the container's cgroup is never signaled, even if the runtime reports its PID. An exited process
// counts as killed.
func TestKillSparesUnrelatedProcesses(t *testing.T) {
	unrelated := exec.CommandContext(t.Context(), "sleep", "1000")
	require.NoError(t, unrelated.Start())
	require.ErrorContains(t, signalByPidfd(unrelated.Process.Pid, "0123456789abcdef", unix.SIGKILL), "does not belong to the container")
	require.NoError(t, unrelated.Process.Kill())
	require.Error(t, unrelated.Wait(), "the process must have survived")
	require.NoError(t, signalByPidfd(unrelated.Process.Pid, "0123456789abcdef", unix.SIGKILL))
}

func TestPidOf(t *testing.T) {
	for name, test := range map[string]struct {
		info map[string]string
		pid  int
	}{
		"containerd": {map[string]string{"info": `{"sandboxID":"s","pid":4711,"removing":false}`}, 4711},
		"no process": {map[string]string{"info": `{"pid":0}`}, 0},
		"host init":  {map[string]string{"info": `{"pid":1}`}, 0},
		"negative":   {map[string]string{"info": `{"pid":-1}`}, 0},
		"not JSON":   {map[string]string{"info": `pid=4711`}, 0},
		"no info":    {nil, 0},
	} {
		got, err := pidOf(test.info)
		require.Equal(t, test.pid, got, name)
		require.Equal(t, test.pid == 0, err != nil, name)
	}
}

func TestImageWithTag(t *testing.T) {
	const digest = "@sha256:e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855"
	for name, want := range map[string]string{
		"web": "web:latest", "web:1": "web:1", "web" + digest: "web" + digest, "web:1" + digest: "web:1" + digest,
		"host.example:5000/a/b": "host.example:5000/a/b:latest", "Web": "", "web:": "", "": "", "a b": "",
	} {
		got, err := imageWithTag(name)
		require.Equal(t, want, got, name)
		require.Equal(t, want == "", err != nil, name)
	}
	for name, want := range map[string]string{"web:latest": "Always", "web:1": "IfNotPresent", "web:latest" + digest: "Always", "web" + digest: "IfNotPresent"} {
		require.EqualValues(t, want, pullPolicy("", name), name)
	}
}
