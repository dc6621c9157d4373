package agent

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/runtime/convert"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// requireName waits until the only pod runs its nth container, and checks each place that shows the pod's name.
func (m *clusterNode) requireName(n int, name string) *runtimeapi.CreateContainerRequest {
	m.Helper()
	var sandbox *runtimeapi.PodSandboxConfig
	var created []*runtimeapi.CreateContainerRequest
	m.eventually("the container runs", func() string {
		created = nil
		for _, c := range m.cri.Calls() {
			switch r := c.Request.(type) {
			case *runtimeapi.RunPodSandboxRequest:
				sandbox = r.GetConfig()
			case *runtimeapi.CreateContainerRequest:
				created = append(created, r)
			}
		}
		if len(created) < n {
			return "it is not created"
		}
		return m.statusMismatch(map[string]string{"web": "app:1"})
	})
	require.Len(m, created, n)
	r := created[n-1]
	for _, s := range []*runtimeapi.PodSandboxConfig{sandbox, r.GetSandboxConfig()} {
		require.Equal(m, []string{name, name, name}, []string{s.GetMetadata().GetName(), s.GetHostname(), s.GetLabels()[convert.LabelPodName]})
		require.Contains(m, s.GetLogDirectory(), "/shop_"+name+"_")
	}
	require.Equal(m, name, r.GetConfig().GetLabels()[convert.LabelPodName])
	require.Equal(m, name, m.env(name)["NAME"])
	require.Equal(m, name, m.a.components.activePods()[0].Name)
	for _, file := range []string{"etc-hosts", "volumes/kubernetes.io~downward-api/info/name"} {
		text, err := os.ReadFile(filepath.Join(m.cfg.RootDirectory, "pods", sandbox.GetMetadata().GetUid(), file))
		require.NoError(m, err)
		require.Contains(m, strings.Fields(string(text)), name)
	}
	log := filepath.Join(sandbox.GetLogDirectory(), r.GetConfig().GetLogPath())
	require.NoError(m, os.WriteFile(log, []byte("2026-01-01T00:00:00Z stdout F "+name+"\n"), 0o600))
	return r
}

func TestStaticPodTakesTheMirrorsNameWithItsNextSandbox(t *testing.T) {
	needs.Long(t)
	m, p := newClusterNode(t), newPod("web")
	field := &corev1.ObjectFieldSelector{FieldPath: "metadata.name"}
	p.Spec.Containers[0].Env = []corev1.EnvVar{{Name: "NAME", ValueFrom: &corev1.EnvVarSource{FieldRef: field}}}
	p.Spec.Containers[0].VolumeMounts = []corev1.VolumeMount{{Name: "info", MountPath: "/info"}}
	p.Spec.Volumes = []corev1.Volume{{
		Name:        "info",
		DownwardAPI: &corev1.DownwardAPIVolumeSource{Items: []corev1.DownwardAPIVolumeFile{{Path: "name", FieldRef: field}}},
	}}
	loseState := func() {
		m.stop()
		require.NoError(t, os.Remove(filepath.Join(m.cfg.RootDirectory, stateFile)))
		m.start()
	}
	kubeconfig := m.cfg.Kubeconfig
	m.cfg.Kubeconfig = ""
	m.write(p)
	m.start()
	first := m.requireName(1, "web")

	m.stop()
	require.NoError(t, m.cri.ExitNamed(fakecri.ContainerKey{UID: first.GetSandboxConfig().GetMetadata().GetUid(), Name: "main"}, 1, "Error"))
	m.cfg.Kubeconfig = kubeconfig
	m.start()
	m.requireName(2, "web")
	loseState()
	m.requireName(2, "web")

	require.NoError(t, m.cri.KillSandbox(first.GetPodSandboxId()))
	m.requireName(3, "web-edge")
	loseState()
	m.requireName(3, "web-edge")
	var text strings.Builder
	for _, q := range []bool{true, false} {
		request := logRequest("web")
		request.Options.Previous = q
		stream, err := m.a.Logs(request)
		require.NoError(t, err)
		require.NoError(t, stream(t.Context(), &text, func() error { return nil }))
	}
	require.Equal(t, "web\nweb-edge\n", text.String())

	require.NoError(t, os.Remove(filepath.Join(m.manifests, "web.yaml")))
	m.eventually("the pod and its log directory are removed", func() string {
		left, _ := filepath.Glob(filepath.Join(m.cfg.PodLogsDir, "*_*"))
		return strings.Join(left, " ") + m.clusterMismatch(0)
	})
	m.stop()
}
