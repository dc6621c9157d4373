package agent

import (
	"bytes"
	"encoding/base64"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"nodelet.dev/nodelet/internal/test/fakeapi"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// createPodWithSecret adds a pod to the cluster that has the Secret "key" in its environment.
func (m *clusterNode) createPodWithSecret(name string, optional bool) *corev1.Pod {
	m.Helper()
	p := newPod(name)
	p.Spec.Containers[0].EnvFrom = []corev1.EnvFromSource{{SecretRef: &corev1.SecretEnvSource{
		LocalObjectReference: corev1.LocalObjectReference{Name: "key"}, Optional: &optional,
	}}}
	return m.createBoundPod(p)
}

func (m *clusterNode) createSecret() {
	m.Helper()
	m.api.Create(&corev1.Secret{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "key"}, Data: map[string][]byte{"password": []byte("hunter2")}})
}

// secretOnDisk searches the whole state file, free pages included. The agent must be stopped.
func (m *clusterNode) secretOnDisk() bool {
	m.Helper()
	data, err := os.ReadFile(filepath.Join(m.cfg.RootDirectory, stateFile))
	require.NoError(m.T, err)
	// The stored form is base64 of JSON, which has the value in base64; the outer encoding has three alignments.
	inner := []byte(base64.StdEncoding.EncodeToString([]byte("hunter2")))
	for skip := range 3 {
		if bytes.Contains(data, []byte(base64.StdEncoding.EncodeToString(inner[skip:skip+9]))) {
			return true
		}
	}
	return false
}

func TestPodsAndSecretsOfAnotherClusterAreDiscarded(t *testing.T) {
	needs.Long(t)
	m := newClusterNode(t)
	m.createSecret()
	m.createPodWithSecret("web", false)
	m.write(newPod("plain"))
	m.start()
	m.eventually("both pods run", func() string { return m.clusterMismatch(2) })
	m.stop()
	require.True(t, m.secretOnDisk())
	oldKey := filepath.Join(m.cfg.CertDir(), "kubelet-client-current.pem")
	require.NoError(t, os.MkdirAll(m.cfg.CertDir(), 0o700))
	require.NoError(t, os.WriteFile(oldKey, nil, 0o600))

	m.cri.Reboot()
	require.NoError(t, m.cri.Resume())
	m.api = fakeapi.New(t)
	m.cfg.Kubeconfig = m.api.Kubeconfig()
	m.api.Stop() // as during kubeadm init
	calls := len(m.cri.Calls())
	m.start()
	m.awaitCall(calls, "plain-edge", "StartContainer")
	m.api.Start()
	m.eventually("only the local pod is left", func() string { return m.clusterMismatch(1) })
	m.stop()
	for _, c := range m.cri.Calls()[calls:] {
		require.False(t, c.Pod == "web" && c.RPC == "RunPodSandbox", "a pod of the previous cluster was started")
	}
	require.False(t, m.secretOnDisk())
	require.NoFileExists(t, oldKey)
}

func TestPodWaitsForUncachedOptionalSecret(t *testing.T) {
	needs.Long(t)
	m := newClusterNode(t)
	m.createSecret()
	m.createPodWithSecret("web", true)
	m.createBoundPod(newPod("plain"))
	m.start()
	m.eventually("both pods run", func() string { return m.clusterMismatch(2) })
	m.stop()
	require.True(t, m.secretOnDisk())

	m.cfg.CacheClusterSecrets = new(false)
	m.api.Stop()
	m.cri.Reboot()
	require.NoError(t, m.cri.Resume())
	calls := len(m.cri.Calls())
	m.start()
	m.awaitCall(calls, "plain", "StartContainer")
	m.awaitCall(calls, "web", "RunPodSandbox")
	m.api.Start()
	m.awaitCall(calls, "web", "StartContainer")
	m.stop()
	require.Equal(t, "hunter2", m.env("web")["password"])
	require.False(t, m.secretOnDisk())
}

// awaitCall waits for a CRI call for the named pod, skipping the given number of calls.
func (m *clusterNode) awaitCall(after int, name, rpc string) {
	m.Helper()
	m.eventually(rpc+" of "+name, func() string {
		if slices.ContainsFunc(m.cri.Calls()[after:], func(c fakecri.Call) bool { return c.Pod == name && c.RPC == rpc }) {
			return ""
		}
		return "not yet"
	})
}
