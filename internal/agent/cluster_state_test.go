package agent

import (
	"bytes"
	"encoding/base64"
	"errors"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/source/checkpoint"
	"nodelet.dev/nodelet/internal/store"
	"nodelet.dev/nodelet/internal/test/fakeapi"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// createPodWithSecret adds a pod to the cluster that has the Secret "key" in its environment.
func (m *clusterNode) createPodWithSecret(name string, optional bool) *corev1.Pod {
	m.Helper()
	p := newPod(name)
	p.Spec.Containers[0].EnvFrom = []corev1.EnvFromSource{{SecretRef: &corev1.SecretEnvSource{
		Name: "key", Optional: &optional,
	}}}
	return m.createBoundPod(p)
}

func (m *clusterNode) createSecret() {
	m.Helper()
	m.api.Create(&corev1.Secret{Namespace: "shop", Name: "key", Data: map[string][]byte{"password": []byte("hunter2")}})
}

// secretOnDisk reports whether the state directory has the password. The agent must be stopped.
func (m *clusterNode) secretOnDisk() bool { return len(m.filesWith("hunter2")) > 0 }

// filesWith searches all bytes of the state directory for a value, free pages included, and returns the names of the files. It
// skips the volumes that are in memory.
func (m *clusterNode) filesWith(value string) (names []string) {
	m.Helper()
	// The stored form is base64 of JSON, which has the value in base64; the outer encoding has three alignments.
	inner := base64.StdEncoding.EncodeToString([]byte(value))
	forms := []string{value, inner}
	for skip := range 3 {
		forms = append(forms, base64.StdEncoding.EncodeToString([]byte(inner[skip:skip+(len(inner)-skip)/3*3])))
	}
	require.NoError(m, filepath.WalkDir(m.cfg.RootDirectory, func(path string, e fs.DirEntry, err error) error {
		if err == nil && (e.Name() == "kubernetes.io~secret" || e.Name() == "kubernetes.io~projected") {
			return fs.SkipDir
		}
		if err != nil || !e.Type().IsRegular() {
			return err
		}
		data, err := os.ReadFile(path)
		if slices.ContainsFunc(forms, func(form string) bool { return bytes.Contains(data, []byte(form)) }) {
			names = append(names, e.Name())
		}
		return err
	}))
	return names
}

// createPodWithCredentials adds a pod that reads the Secret "key" in every way, has a token, and restarts if a value changes.
func (m *clusterNode) createPodWithCredentials(name string) *corev1.Pod {
	m.Helper()
	p := newPod(name)
	metav1.SetMetaDataAnnotation(&p.ObjectMeta, pod.RestartOnChangeAnnotation, "true")
	p.Spec.ServiceAccountName = "default"
	p.Spec.Volumes = []corev1.Volume{
		{Name: "key", Secret: &corev1.SecretVolumeSource{SecretName: "key", Optional: new(true)}},
		{Name: "token", Projected: &corev1.ProjectedVolumeSource{Sources: []corev1.VolumeProjection{
			{ServiceAccountToken: &corev1.ServiceAccountTokenProjection{Path: "token", ExpirationSeconds: new(int64(3600))}},
		}}},
	}
	c := &p.Spec.Containers[0]
	c.VolumeMounts = []corev1.VolumeMount{{Name: "key", MountPath: "/key"}, {Name: "token", MountPath: "/token"}}
	c.EnvFrom = []corev1.EnvFromSource{{SecretRef: &corev1.SecretEnvSource{Name: "key", Optional: new(true)}}}
	m.Cleanup(func() {
		for _, volume := range []string{"kubernetes.io~secret/key", "kubernetes.io~projected/token"} {
			require.NoError(m, syscall.Unmount(filepath.Join(m.cfg.RootDirectory, "pods", string(p.UID), "volumes", volume), 0))
		}
	})
	return m.createBoundPod(p)
}

func (m *clusterNode) volumeFile(p *corev1.Pod, path string) string {
	m.Helper()
	data, err := os.ReadFile(filepath.Join(m.cfg.RootDirectory, "pods", string(p.UID), "volumes", path))
	require.NoError(m, err)
	return string(data)
}

func TestTurningTheCacheOffErasesSecretsAndDisturbsNoPod(t *testing.T) {
	needs.Long(t)
	const passwordPath, tokenPath = "kubernetes.io~secret/key/password", "kubernetes.io~projected/token/token"
	m := newClusterNode(t)
	m.createSecret()
	web := m.createPodWithCredentials("web")
	m.start()
	m.eventually("the pod runs", func() string { return m.clusterMismatch(1) })
	m.stop()
	token, state := m.volumeFile(web, tokenPath), filepath.Join(m.cfg.RootDirectory, stateFile)
	cached, err := os.ReadFile(state)
	require.NoError(t, err)
	for _, suffix := range []string{".new", ".corrupt-" + time.Now().UTC().Format("20060102T150405Z")} {
		require.NoError(t, os.WriteFile(state+suffix, cached, 0o600))
	}
	require.Len(t, m.filesWith("hunter2"), 3)
	require.Len(t, m.filesWith(token), 3)

	m.cfg.CacheClusterSecrets = new(false)
	m.api.Stop()
	calls := len(m.cri.Calls())
	for range 2 {
		m.start()
		require.Empty(t, append(m.filesWith("hunter2"), m.filesWith(token)...), "they are gone as soon as the agent is ready")
		m.eventually("the pod is ready", func() string { return m.statusMismatch(map[string]string{"web": "app:1"}) })
		require.NoError(t, m.a.components.Volumes.Refresh(t.Context(), m.a.storedPods[0].Pod))
		require.Equal(t, "hunter2", m.volumeFile(web, passwordPath))
		require.Equal(t, token, m.volumeFile(web, tokenPath))
		m.stop()
	}
	m.start()
	m.api.Start()
	later := m.createPodWithCredentials("later")
	m.eventually("both pods run", func() string { return m.clusterMismatch(2) })
	m.stop()
	require.Empty(t, append(m.filesWith("hunter2"), m.filesWith(m.volumeFile(later, tokenPath))...))
	for _, c := range m.cri.Calls()[calls:] {
		require.False(t, c.Pod == "web" && slices.Contains([]string{"StopContainer", "CreateContainer", "RunPodSandbox"}, c.RPC), c.RPC)
	}
}

// Another pod that waits for its own objects does not keep a deleted Secret alive.
func TestDeletedOptionalSecretLeavesItsVolume(t *testing.T) {
	needs.Long(t)
	for name, c := range map[string]struct{ isCached, whileAgentIsDown bool }{
		"cached": {true, false}, "uncached": {false, false}, "cached, agent down": {true, true}, "uncached, agent down": {false, true},
	} {
		t.Run(name, func(t *testing.T) {
			m := newClusterNode(t)
			m.cfg.CacheClusterSecrets = &c.isCached
			m.createSecret()
			web := m.createPodWithCredentials("web")
			m.start()
			m.eventually("the pod runs", func() string { return m.clusterMismatch(1) })
			m.api.Fail(fakeapi.Fault{Path: "/configmaps$", Code: http.StatusForbidden})
			m.createBoundPod(editedPod(newPod("waiting"), func(p *corev1.Pod) {
				p.Spec.Containers[0].EnvFrom = []corev1.EnvFromSource{{ConfigMapRef: &corev1.ConfigMapEnvSource{Name: "settings"}}}
			}))
			calls := len(m.cri.Calls())
			m.createBoundPod(newPod("later"))
			m.awaitCall(calls, "later", "StartContainer") // so the agent has seen the waiting pod too

			if c.whileAgentIsDown {
				m.stop()
			}
			m.api.DeleteNow(&corev1.Secret{Namespace: "shop", Name: "key"})
			if c.whileAgentIsDown {
				m.start()
			}
			password := filepath.Join(m.cfg.RootDirectory, "pods", string(web.UID), "volumes/kubernetes.io~secret/key/password")
			m.eventually("the file is gone", func() string {
				if _, err := os.Stat(password); !errors.Is(err, fs.ErrNotExist) {
					return "the volume has the password"
				}
				return ""
			})
			m.stop()
		})
	}
}

// A crash between the redaction and the compaction leaves the values only in free pages.
func TestInterruptedErasureOfSecretsIsCompleted(t *testing.T) {
	needs.Long(t)
	m := newClusterNode(t)
	secret := &corev1.Secret{Namespace: "shop", Name: "key", Data: map[string][]byte{}}
	for i := range 10000 { // more pages than later writes reuse
		secret.Data["key"+strconv.Itoa(i)] = []byte("hunter2")
	}
	m.api.Create(secret)
	m.createPodWithSecret("web", false)
	m.start()
	m.eventually("the pod runs", func() string { return m.clusterMismatch(1) })
	m.stop()
	db, err := store.Open(filepath.Join(m.cfg.RootDirectory, stateFile))
	require.NoError(t, err)
	require.NoError(t, errors.Join(checkpoint.RedactSecrets(db), db.Close()))
	require.True(t, m.secretOnDisk())

	m.cfg.CacheClusterSecrets = new(false)
	m.start()
	m.stop()
	require.False(t, m.secretOnDisk())
}

func TestDamagedStateIsKeptOnlyIfSecretsAreCached(t *testing.T) {
	for isCached, fate := range map[bool]string{true: "is kept as", false: "was deleted"} {
		path := filepath.Join(t.TempDir(), stateFile)
		require.NoError(t, os.WriteFile(path, bytes.Repeat([]byte("hunter2"), 5000), 0o600))
		db, salvage, err := store.OpenOrSalvage(path, time.Now())
		require.NoError(t, err)
		require.NoError(t, discardClusterState(db, &config.Configuration{CacheClusterSecrets: &isCached}, "edge"))
		_, err = os.Stat(salvage.MovedTo)
		require.Equal(t, isCached, err == nil)
		require.Contains(t, describeSalvage(salvage), fate)
		require.NoError(t, db.Close())
	}
}

func TestFailureToEraseSecretsLeavesTheStateUsable(t *testing.T) {
	path := filepath.Join(t.TempDir(), stateFile)
	require.NoError(t, os.MkdirAll(filepath.Join(path+".new", "obstacle"), 0o700))
	db, err := store.Open(path)
	require.NoError(t, err)
	require.Error(t, db.Compact())
	require.NoError(t, discardClusterState(db, &config.Configuration{CacheClusterSecrets: new(false)}, "edge"))
	require.NoError(t, errors.Join(db.PutMeta("key", []byte("value")), db.Close()))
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
