package lifecycle

import (
	"bytes"
	"encoding/json"
	"net/http"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/test/clitest"
)

// runOnPods runs stop or start for some pods of a fake agent. The name of a pod says how the agent treats it.
func runOnPods(t *testing.T, verb string, names ...string) (stdout, stderr string, err error) {
	t.Helper()
	var mu sync.Mutex // guards pods
	var pods corev1.PodList
	for _, name := range names {
		pods.Items = append(pods.Items, corev1.Pod{
			Namespace: "default", Name: name, Labels: map[string]string{"app": "shop"},
			Status: corev1.PodStatus{Phase: corev1.PodRunning},
		})
	}
	dir := t.TempDir()
	clitest.ServeFakeAgent(t, dir, func(w http.ResponseWriter, r *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		name := path.Base(r.URL.Path)
		i := slices.IndexFunc(pods.Items, func(p corev1.Pod) bool { return p.Name == name })
		switch {
		case strings.HasSuffix(name, "leaving"):
			http.Error(w, "no such pod", http.StatusNotFound)
			return
		case strings.HasSuffix(name, "broken"):
			http.Error(w, "the disk is full", http.StatusInternalServerError)
			return
		case strings.HasSuffix(name, "vanishes"):
			pods.Items = slices.Delete(pods.Items, i, i+1)
		case strings.HasSuffix(name, "works"):
			pods.Items[i].Status.Phase = corev1.PodSucceeded // ends the wait of both commands
		}
		_ = json.NewEncoder(w).Encode(pods)
	})
	var out, warnings bytes.Buffer
	cmd := map[string]*cobra.Command{"stop": stopCommand(), "start": startCommand()}[verb]
	cmd.SilenceUsage, cmd.SilenceErrors = true, true
	cmd.SetOut(&out)
	cmd.SetErr(&warnings)
	cmd.SetArgs([]string{"-l", "app=shop", "--timeout", "2s", "--run-dir", dir})
	err = cmd.ExecuteContext(t.Context())
	return out.String(), warnings.String(), err
}

func TestStopAndStartSkipPodsThatAreBeingDeleted(t *testing.T) {
	for verb, done := range map[string]string{"stop": "stopped", "start": "started"} {
		stdout, stderr, err := runOnPods(t, verb, "a-leaving", "b-vanishes", "c-works", "d-leaving")
		require.NoError(t, err)
		require.Equal(t, "pod default/c-works "+done+"\n", stdout)
		require.Regexp(t, `(?s)a-leaving, which is terminating.*d-leaving, which is terminating.*b-vanishes has been deleted`, stderr)

		_, _, err = runOnPods(t, verb, "a-leaving")
		require.ErrorContains(t, err, "a-leaving, which is terminating", "the command has done nothing")
	}
}

func TestStopContinuesAfterErrors(t *testing.T) {
	stdout, _, err := runOnPods(t, "stop", "a-broken", "b-hangs", "c-broken", "d-works")
	require.Equal(t, "pod default/d-works stopped\n", stdout)
	require.Error(t, err)
	require.Regexp(t, `a-broken: .*disk is full\n.*c-broken: .*disk is full\ntimed out waiting for pod default/b-hangs`, err.Error())
}
