package agent

import (
	"context"
	"maps"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// rolloutFixture runs the Deployment web on a whole agent and records what its processes do.
type rolloutFixture struct {
	*testAgent
	web  *appsv1.Deployment
	set  objects.Set // the other objects
	sent objects.Set

	mu            sync.Mutex
	serving       map[string]string // version by pod
	processEvents []string          // "+POD=VERSION" for a start, "-POD" for an exit
}

// program simulates a container without probes. Its version is the image tag followed by $VALUE. A version containing
// "bad" crashes after half a second, and one containing "done" completes then.
func (r *rolloutFixture) program(tag string) fakecri.Program {
	return func(ctx context.Context, p *fakecri.Process) int {
		version := tag + p.Env["VALUE"]
		if strings.Contains(version, "bad") || strings.Contains(version, "done") {
			p.Sleep(500 * time.Millisecond)
			return min(1, strings.Count(version, "bad"))
		}
		r.mu.Lock()
		r.serving[p.Pod], r.processEvents = version, append(r.processEvents, "+"+p.Pod+"="+version)
		r.mu.Unlock()
		select {
		case <-ctx.Done():
		case <-p.Terminated():
			if p.Pod == "web-0" {
				p.Sleep(7 * time.Second)
			}
		}
		r.mu.Lock()
		defer r.mu.Unlock()
		delete(r.serving, p.Pod)
		r.processEvents = append(r.processEvents, "-"+p.Pod)
		return 0
	}
}

func withRollouts(t *testing.T, replicas int32, test func(r *rolloutFixture)) {
	t.Helper()
	withRolloutsOf(t, replicas, nil, test)
}

// withRolloutsOf is withRollouts with further programs, by image.
func withRolloutsOf(t *testing.T, replicas int32, more map[string]fakecri.Program, test func(r *rolloutFixture)) {
	t.Helper()
	r := &rolloutFixture{web: deploymentOf(replicas, "app:1").(*appsv1.Deployment), serving: map[string]string{}}
	programs := map[string]fakecri.Program{"app:1": r.program("1"), "app:2": r.program("2"), "app:bad": r.program("bad")}
	maps.Copy(programs, more)
	withAgent(t, fakecri.Options{Programs: programs}, fileSource, func(s *testAgent) { r.testAgent = s; test(r) })
}

func (r *rolloutFixture) mainContainer() *corev1.Container {
	return &r.web.Spec.Template.Spec.Containers[0]
}

func (r *rolloutFixture) setMaxUnavailable(n int32) {
	r.web.Spec.Strategy.RollingUpdate.MaxUnavailable = new(intstr.FromInt32(n))
}

func (r *rolloutFixture) onFailure(policy string) {
	metav1.SetMetaDataAnnotation(&r.web.ObjectMeta, pod.OnFailureAnnotation, policy)
}

// apply sends the manifests and returns the process starts and exits of the next 30 seconds.
func (r *rolloutFixture) apply() string { return r.applyFor(30 * time.Second) }

func (r *rolloutFixture) applyFor(wait time.Duration) string {
	set := r.set
	set.Source, set.Workloads = "file", append([]apps.Object{apis.DefaultWorkload(r.web)}, set.Workloads...)
	r.sent = set
	r.sendSet(set)
	r.advance(wait)
	r.mu.Lock()
	defer r.mu.Unlock()
	history := strings.Join(r.processEvents, " ")
	r.processEvents = nil
	return history
}

func (r *rolloutFixture) applyImage(tag string) string {
	r.mainContainer().Image = "app:" + tag
	return r.apply()
}

func (r *rolloutFixture) setConfig(name, value string) {
	r.set.Objects = []objects.Object{&corev1.ConfigMap{ObjectMeta: metaOf(name), Data: map[string]string{"VALUE": value}}, &corev1.Secret{ObjectMeta: metaOf(name)}}
}

func (r *rolloutFixture) setEnvFrom(name string) {
	ref := corev1.LocalObjectReference{Name: name}
	r.mainContainer().EnvFrom = []corev1.EnvFromSource{
		{ConfigMapRef: &corev1.ConfigMapEnvSource{LocalObjectReference: ref}}, {SecretRef: &corev1.SecretEnvSource{LocalObjectReference: ref}},
	}
}

func (r *rolloutFixture) reboot() {
	r.stop()
	r.cri.Reboot()
	require.NoError(r, r.cri.Resume())
	r.start()
	r.apply()
}

func (r *rolloutFixture) expect(reason string, serving ...string) {
	r.Helper()
	workloads := r.a.Status(r.Context()).Workloads
	r.mu.Lock()
	defer r.mu.Unlock()
	var got []string
	for name, version := range r.serving {
		got = append(got, name+"="+version)
	}
	require.ElementsMatch(r, serving, got)
	require.Equal(r, reason, workloads[0].Status.Reason, workloads[0].Status.Message)
}
