package main

import (
	"bytes"
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"github.com/spf13/pflag"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"nodelet.dev/nodelet/cmd/nodelet/internal/cli"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/test/clitest"
)

// completions returns the completions for a command line, and whether the shell would also offer files.
func completions(t *testing.T, words ...string) (offered []string, files bool) {
	t.Helper()
	cmd := root()
	var out bytes.Buffer
	cmd.SetOut(&out)
	cmd.SetErr(&bytes.Buffer{})
	cmd.SetArgs(append([]string{"__complete"}, words...))
	require.NoError(t, cmd.Execute())
	lines := strings.Split(strings.TrimSpace(out.String()), "\n")
	return lines[:len(lines)-1], lines[len(lines)-1] == ":0"
}

// Pod arguments complete to pods, and only commands that take files complete to files.
func TestCompletion(t *testing.T) {
	dir := t.TempDir()
	pods := corev1.PodList{Items: []corev1.Pod{
		{Namespace: "default", Name: "web", Spec: corev1.PodSpec{Containers: []corev1.Container{{Name: "app"}, {Name: "cache"}}}},
		{Namespace: "shop", Name: "db-0", OwnerReferences: []metav1.OwnerReference{{Kind: "StatefulSet", Name: "db"}}},
		{Namespace: "shop", Name: "db-1", OwnerReferences: []metav1.OwnerReference{{Kind: "StatefulSet", Name: "db"}}},
		{Namespace: "shop", Name: "till", Spec: corev1.PodSpec{Containers: []corev1.Container{{Name: "main"}}}},
	}}
	pods.Items[1].Spec.Containers = []corev1.Container{{Name: "postgres"}}
	byPath := map[string]any{"/pods": pods, "/services": agentapi.ServiceList{Items: []agentapi.ServiceState{{Namespace: "shop", Name: "db"}}}}
	clitest.ServeFakeAgent(t, dir, func(w http.ResponseWriter, r *http.Request) { _ = json.NewEncoder(w).Encode(byPath[r.URL.Path]) })
	runDirFlags := []string{"--run-dir", dir}
	for _, c := range []struct {
		words []string
		want  []string
	}{
		{[]string{"status", ""}, []string{"web", "shop/db-0", "shop/db-1", "shop/statefulset/db", "shop/service/db", "shop/till"}},
		{[]string{"exec", "-n", "shop", ""}, []string{"db-0", "db-1", "statefulset/db", "service/db", "till"}},
		{[]string{"exec", "shop/sts/db", "-c", ""}, []string{"postgres"}},
		{[]string{"debug", "web", "--target", ""}, []string{"app", "cache"}},
		{[]string{"top", "-n", "default", ""}, []string{"web", "pod", "node"}},
		{[]string{"top", "-n", "default", "pod", ""}, []string{"web"}},
		{[]string{"start", "web", ""}, nil},
		{[]string{"logs", "-n", "shop", "sts/"}, []string{"db-0", "db-1", "sts/db", "service/db", "till"}},
		{[]string{"logs", "shop/svc/d"}, []string{"web", "shop/db-0", "shop/db-1", "shop/statefulset/db", "shop/svc/db", "shop/till"}},
		{[]string{"stop", "-n", "default", "default/po/"}, []string{"default/po/web"}},
		{[]string{"status", "sts", ""}, []string{"shop/db"}},
		{[]string{"logs", "pod", "web", ""}, []string{"app", "cache"}},
		{[]string{"services", "-n", "shop", ""}, []string{"db"}},
		{[]string{"logs", "web", ""}, []string{"app", "cache"}},
		{[]string{"logs", "shop/till", "-c", ""}, []string{"main"}},
		{[]string{"logs", "-n", ""}, []string{"default", "shop"}},
		{[]string{"status", "-o", ""}, []string{"json", "yaml", "wide"}},
	} {
		offered, files := completions(t, append(append([]string{c.words[0]}, runDirFlags...), c.words[1:]...)...)
		require.False(t, files, c.words)
		require.ElementsMatch(t, c.want, offered, c.words)
	}
	for _, words := range [][]string{{"check", ""}, {"drain", ""}, {"images", "rm", ""}, {"status", "--run-dir", "/no/such", ""}} {
		offered, files := completions(t, words...)
		require.False(t, files, words)
		require.Empty(t, offered, words)
	}
	for _, words := range [][]string{{"images", "import", ""}, {"run", "--config", ""}} {
		_, files := completions(t, words...)
		require.True(t, files, words)
	}
}

// TestNoCommandDropsAnArgument covers every command and flag, including future ones.
func TestNoCommandDropsAnArgument(t *testing.T) {
	for _, cmd := range visibleCommands(root()) {
		if !cmd.HasSubCommands() && !strings.Contains(cmd.Use, "...") {
			allowed := 0
			switch {
			case cmd.Name() == "logs" || cmd.Name() == "top" || cmd.CommandPath() == "nodelet claims export":
				allowed = 2
			case cmd.Use != cmd.Name() && !strings.Contains(cmd.Use, " -f "):
				allowed = 1
			}
			require.Error(t, cmd.ValidateArgs([]string{"a", "b", "c"}[:allowed+1]), cmd.CommandPath())
		}
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			var warning strings.Builder
			cmd.SetErr(&warning)
			err := cli.CheckRepeatedFlags(cmd, []string{"--" + f.Name + "=0", "--" + f.Name + "=1"})
			_, isList := f.Value.(pflag.SliceValue)
			require.Equal(t, !isList, err != nil || warning.Len() > 0, "%s --%s", cmd.CommandPath(), f.Name)
			require.False(t, f.Changed)
		})
	}
}

// Control characters in probe output are escaped. Logs are printed unchanged.
func TestControlCharactersAreEscaped(t *testing.T) {
	const probeOutput = "Liveness probe failed: \x1b]0;owned\a\x1b[2J"
	p := corev1.Pod{}
	p.Name, p.Namespace = "web", "default"
	p.Spec.Containers = []corev1.Container{{Name: "main"}}
	p.Status.ContainerStatuses = []corev1.ContainerStatus{{Name: "main", State: corev1.ContainerState{
		Terminated: &corev1.ContainerStateTerminated{ExitCode: 1, Reason: "Error", Message: probeOutput},
	}}}
	responses := map[string]any{
		"/events": corev1.EventList{Items: []corev1.Event{{Message: probeOutput}}},
		"/pods":   corev1.PodList{Items: []corev1.Pod{p}},
		"/status": struct{}{},
	}
	dir := t.TempDir()
	clitest.ServeFakeAgent(t, dir, func(w http.ResponseWriter, r *http.Request) {
		response, known := responses[r.URL.Path]
		switch {
		case known:
			_ = json.NewEncoder(w).Encode(response)
		case r.URL.Path == "/containerLogs/default/web/main":
			_, _ = w.Write([]byte(probeOutput))
		default:
			http.Error(w, probeOutput, http.StatusNotFound)
		}
	})
	for _, tc := range []struct {
		want string
		args []string
	}{
		{`\x1b]0;owned\x07\x1b[2J`, []string{"events"}},
		{`\x1b]0;owned\x07\x1b[2J`, []string{"status", "web"}},
		{probeOutput, []string{"logs", "web"}},
	} {
		var out bytes.Buffer
		cmd := root()
		cmd.SetOut(&out)
		cmd.SetArgs(append(tc.args, "--run-dir", dir))
		require.NoError(t, cmd.ExecuteContext(t.Context()))
		require.Contains(t, out.String(), tc.want, tc.args)
	}
}
