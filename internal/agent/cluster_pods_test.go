package agent

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"nodelet.dev/nodelet/internal/test/fakeapi"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// fetchedPod reports whether the agent has fetched a pod from the API server. It skips the given number of requests.
func (m *clusterNode) fetchedPod(p *corev1.Pod, after int) bool {
	return slices.ContainsFunc(m.api.Requests()[after:], func(r fakeapi.Request) bool {
		return r.Method == http.MethodGet && strings.HasSuffix(r.Path, "/pods/"+p.Name)
	})
}

// Cluster pods start and terminate on the node, and local pods get mirror pods.
func TestClusterNodePodLifecycle(t *testing.T) {
	m := newClusterNode(t)
	m.api.Create(&corev1.ConfigMap{Namespace: "shop", Name: "settings", Data: map[string]string{"color": "red"}})
	web := newPod("web")
	web.Spec.Containers[0].EnvFrom = []corev1.EnvFromSource{{ConfigMapRef: &corev1.ConfigMapEnvSource{
		Name: "settings",
	}}}
	m.createBoundPod(web)
	m.write(newPod("plain"))
	m.start()
	defer m.stop()
	job := newPod("job")
	job.Spec.RestartPolicy, job.Spec.Containers[0].Name = corev1.RestartPolicyNever, "once"
	m.createBoundPod(job)
	m.eventually("all pods are reported", func() string { return m.clusterMismatch(3) })
	require.Equal(t, "red", m.env("web")["color"])

	m.api.Delete(web)
	require.NoError(t, os.Remove(filepath.Join(m.manifests, "plain.yaml")))
	m.eventually("two pods are removed", func() string { return m.clusterMismatch(1) })
	m.api.Delete(job)
	m.eventually("all pods are removed", func() string { return m.clusterMismatch(0) })
	var events corev1.EventList
	m.api.List(&events)
	require.True(t, slices.ContainsFunc(events.Items, func(e corev1.Event) bool { return e.InvolvedObject.UID == web.UID && e.Reason == "Killing" }))
}

// An agent that starts during an API server outage runs its stored pods, and reports their status later.
func TestStartDuringAPIServerOutage(t *testing.T) {
	needs.Long(t)
	m := newClusterNode(t)
	m.api.Create(&corev1.ConfigMap{Namespace: "shop", Name: "settings", Data: map[string]string{"color": "red"}})
	steady, crashing, plain := m.createBoundPod(newPod("steady")), newPod("crashing"), newPod("plain")
	for _, p := range []*corev1.Pod{crashing, plain} {
		p.Spec.Containers[0].EnvFrom = []corev1.EnvFromSource{{ConfigMapRef: &corev1.ConfigMapEnvSource{
			Name: "settings",
		}}}
	}
	m.writeObject("settings", &corev1.ConfigMap{ // an unrelated local object with the same name
		APIVersion: "v1", Kind: "ConfigMap",
		Namespace: "shop", Name: "settings", Data: map[string]string{"color": "blue"},
	})
	m.createBoundPod(crashing)
	m.start()
	m.eventually("both pods run", func() string { return m.clusterMismatch(2) })
	require.True(t, m.api.Get(steady))
	m.api.Stop()
	m.stop()
	calls, requests := len(m.cri.Calls()), len(m.api.Requests())
	require.NoError(t, m.cri.ExitNamed(fakecri.ContainerKey{UID: string(crashing.UID), Name: "main"}, 1, "Error"))
	m.write(plain)
	m.start()
	defer m.stop()
	m.eventually("all pods run", func() string {
		return m.statusMismatch(map[string]string{"steady": "app:1", "crashing": "app:1", "plain": "app:1"})
	})
	for _, c := range m.cri.Calls()[calls:] {
		if c.Pod == "steady" {
			require.NotContains(t, []string{"RunPodSandbox", "CreateContainer", "StartContainer", "StopContainer", "StopPodSandbox"}, c.RPC)
		}
	}
	require.Equal(t, "red", m.env("crashing")["color"])
	require.Equal(t, "blue", m.env("plain-edge")["color"])

	m.api.Start()
	m.eventually("the status is reported", func() string {
		require.True(t, m.api.Get(crashing))
		if len(crashing.Status.ContainerStatuses) == 0 || crashing.Status.ContainerStatuses[0].RestartCount != 1 {
			return "crashing was not restarted"
		}
		return m.clusterMismatch(3)
	})
	m.eventually("the agent fetches pod steady", func() string {
		if m.fetchedPod(steady, requests) {
			return ""
		}
		return "not yet"
	})
	version := steady.ResourceVersion
	require.True(t, m.api.Get(steady))
	require.Equal(t, version, steady.ResourceVersion, "the pod is unchanged")
}

// addServiceAccountVolume adds the projected service account volume to a pod.
func addServiceAccountVolume(p *corev1.Pod) {
	p.Spec.ServiceAccountName = "default"
	p.Spec.Volumes = []corev1.Volume{{Name: "access", Projected: &corev1.ProjectedVolumeSource{
		Sources: []corev1.VolumeProjection{
			{ServiceAccountToken: &corev1.ServiceAccountTokenProjection{Path: "token"}},
			{ConfigMap: &corev1.ConfigMapProjection{Name: "settings"}},
		},
	}}}
}

// Cluster pods restart after a reboot, even if the API server is unavailable.
func TestRebootDuringAPIServerOutage(t *testing.T) {
	needs.Long(t)
	m := newClusterNode(t)
	m.api.Create(&corev1.ConfigMap{Namespace: "shop", Name: "settings"})
	web := newPod("web")
	addServiceAccountVolume(web)
	m.createBoundPod(web)
	m.start()
	m.eventually("the pod runs", func() string { return m.clusterMismatch(1) })
	m.api.Stop()
	m.stop()
	m.cri.Reboot()
	// The token is on a tmpfs, so a reboot loses it.
	require.NoError(t, unix.Unmount(filepath.Join(m.cfg.RootDirectory, "pods", string(web.UID), "volumes", "kubernetes.io~projected", "access"), 0))
	require.NoError(t, m.cri.Resume())
	m.start()
	defer m.stop()
	m.eventually("the pod runs again", func() string { return m.statusMismatch(map[string]string{"web": "app:1"}) })
	m.api.Start()
	m.api.Delete(web)
	m.eventually("the pod is removed", func() string { return m.clusterMismatch(0) })
}

// injectAPIFault injects a random temporary fault between the agent and the API server.
func (m *clusterNode) injectAPIFault(random *rand.Rand) {
	m.api.InjectRandomFault(random, 2*time.Second, "", "/pods", "/status$", "/events", "/configmaps", "/token$", "/nodes", "/leases")
}

// Pods are created and deleted during API server faults and agent restarts. Eventually every pod reaches its expected
// state, nothing leaks, and no container has run twice.
func TestUnreliableCluster(t *testing.T) {
	needs.Long(t)
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	m, random := newClusterNode(t), rand.New(rand.NewPCG(seed, 0))
	m.api.Create(&corev1.ConfigMap{Namespace: "shop", Name: "settings"})
	m.write(newPod("plain-local"))
	m.start()
	defer func() { m.stop() }()
	var existing []*corev1.Pod
	for round := range 12 {
		for i, p := range samplePods() {
			if random.IntN(3) > 0 {
				continue
			}
			p.Name = fmt.Sprintf(p.Name, round)
			if i%2 == 1 {
				addServiceAccountVolume(p)
			}
			existing = append(existing, m.createBoundPod(p))
		}
		m.injectAPIFault(random)
		time.Sleep(time.Duration(random.IntN(800)) * time.Millisecond)
		if len(existing) > 0 && random.IntN(2) == 0 {
			i := random.IntN(len(existing))
			p := existing[i]
			if random.IntN(3) == 0 {
				m.api.DeleteNow(p)
				p = p.DeepCopy() // as a StatefulSet does
				p.ObjectMeta = metav1.ObjectMeta{Namespace: p.Namespace, Name: p.Name}
				existing[i] = m.createBoundPod(p)
			} else {
				if m.api.Get(p) {
					m.api.Delete(p)
				}
				existing = slices.Delete(existing, i, i+1)
			}
		}
		if round%5 == 4 {
			m.stop()
			m.injectAPIFault(random)
			m.start()
		}
	}
	m.api.ClearFaults()
	m.eventually(fmt.Sprintf("seed %d: all pods have converged", seed), func() string { return m.clusterMismatch(len(existing) + 1) })
	m.checkInvariants()

	for _, p := range existing {
		m.api.Delete(p)
	}
	require.NoError(t, os.Remove(filepath.Join(m.manifests, "plain-local.yaml")))
	m.eventually(fmt.Sprintf("seed %d: all pods are removed", seed), func() string { return m.clusterMismatch(0) })
}
