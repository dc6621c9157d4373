package agent

import (
	"context"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// leftoverFixture runs a program that cannot start in a sandbox in which it has served before, like a server that binds
// without SO_REUSEADDR. Version 2 also needs a dependency.
type leftoverFixture struct {
	*rolloutFixture
	usedSandboxes  sync.Map
	dependencyDown atomic.Bool
	collisions     atomic.Int32 // the starts that have met a leftover
}

func withLeftovers(t *testing.T, test func(r *leftoverFixture)) {
	t.Helper()
	r := &leftoverFixture{}
	programs := map[string]fakecri.Program{"app:1": r.server("1"), "app:2": r.server("2")}
	withRolloutsOf(t, 1, programs, func(rollouts *rolloutFixture) {
		r.rolloutFixture = rollouts
		r.setMaxUnavailable(1)
		test(r)
	})
}

func (r *leftoverFixture) server(version string) fakecri.Program {
	return func(ctx context.Context, p *fakecri.Process) int {
		if _, isUsed := r.usedSandboxes.LoadOrStore(r.creation(p.UID, p.Attempt).GetPodSandboxId(), true); isUsed {
			r.collisions.Add(1)
			p.Sleep(100 * time.Millisecond)
			return 1
		}
		if version == "2" && r.dependencyDown.Load() {
			p.Sleep(100 * time.Millisecond)
			return 1
		}
		return r.program(version)(ctx, p)
	}
}

// creation returns the request that created an instance of the container main.
func (r *leftoverFixture) creation(uid string, attempt uint32) *runtimeapi.CreateContainerRequest {
	var last *runtimeapi.CreateContainerRequest
	for _, c := range r.calls("CreateContainer", "") {
		if c.UID == uid && c.Container == "main" && c.Attempt == attempt {
			last = c.Request.(*runtimeapi.CreateContainerRequest)
		}
	}
	return last
}

func (r *leftoverFixture) sandboxes() int { return len(r.calls("RunPodSandbox", "web-0")) }

// delaySandboxes makes a new sandbox take time, as in a real runtime. Otherwise the next start overtakes the rollout's decision.
func delaySandboxes(s *testAgent) {
	s.cri.Inject(fakecri.Fault{RPC: "RunPodSandbox", Mode: fakecri.Slow, Delay: 100 * time.Millisecond, Times: -1})
}

func TestFailedStartInPlaceGetsNewSandbox(t *testing.T) {
	needs.Long(t)
	for name, c := range map[string]struct {
		change    func(r *leftoverFixture)
		serving   string
		keepsFile bool
	}{
		"release": {func(r *leftoverFixture) { r.mainContainer().Image = "app:2"; r.applyFor(0) }, "web-0=2a", false},
		"value":   {func(r *leftoverFixture) { r.setConfig("env", "b"); r.applyFor(0) }, "web-0=1b", true},
		"restart": {func(r *leftoverFixture) {
			_, err := r.a.RestartWorkload(r.Context(), "Deployment", "shop", "web")
			require.NoError(r, err)
		}, "web-0=1a", true},
	} {
		t.Run(name, func(t *testing.T) {
			withLeftovers(t, func(r *leftoverFixture) {
				template := &r.web.Spec.Template
				template.Annotations = map[string]string{"nodelet.dev/restart-on-change": "true"}
				template.Spec.Volumes = []corev1.Volume{{Name: "cache", EmptyDir: &corev1.EmptyDirVolumeSource{}}}
				r.mainContainer().VolumeMounts = []corev1.VolumeMount{{Name: "cache", MountPath: "/cache"}}
				r.setConfig("env", "a")
				r.setEnvFrom("env")
				r.apply()
				uid := r.uid("web-0")
				r.touch("web-0", "main", "/cache/file")

				c.change(r)
				r.advance(15 * time.Second) // the old version needs 7 seconds to stop, which leaves no time for a back-off
				r.expect(apps.ReasonAvailable, c.serving)
				require.EqualValues(r, 1, r.collisions.Load())
				require.Equal(r, 2, r.sandboxes())
				require.Equal(r, uid, r.uid("web-0"))
				require.Equal(r, "-web-0 +"+c.serving, r.applyFor(15*time.Minute))
				require.Nil(r, r.rollout("web").Failure)

				cache := r.creation(string(uid), 0).GetConfig().GetMounts()[0].GetHostPath()
				require.DirExists(r, cache)
				_, err := os.Stat(filepath.Join(cache, "file"))
				require.Equal(r, c.keepsFile, err == nil, "the emptyDir is as after a swap")
			})
		})
	}
}

// A leftover cannot be told from a fault of the release, and a second crash would double the outage of each retry.
func TestLeftoverFailsARetryButNoRollback(t *testing.T) {
	needs.Long(t)
	withLeftovers(t, func(r *leftoverFixture) {
		delaySandboxes(r.testAgent)
		r.apply()
		r.dependencyDown.Store(true)
		r.applyImage("2")
		r.expect(apps.ReasonRolledBack, "web-0=1")
		require.Equal(r, 3, r.sandboxes(), "the release and the rollback each get one new sandbox")

		r.dependencyDown.Store(false)
		require.Equal(r, "-web-0 +web-0=1", r.applyFor(2*time.Minute))
		r.expect(apps.ReasonRolledBack, "web-0=1")

		_, err := r.a.RestartWorkload(r.Context(), "Deployment", "shop", "web")
		require.NoError(r, err)
		require.Equal(r, "-web-0 +web-0=2", r.apply(), "an ordinary trial survives the leftover")
	})
}

func TestRetryEndsAtTheCrashBeforeANewSandbox(t *testing.T) {
	withRollouts(t, 1, func(r *rolloutFixture) {
		delaySandboxes(r.testAgent)
		r.setMaxUnavailable(1)
		r.apply()
		r.applyImage("bad")
		before := len(r.calls("StartContainer", "web-0"))
		require.Equal(r, "-web-0 +web-0=1", r.applyFor(2*time.Minute))
		require.Len(r, r.calls("StartContainer", "web-0")[before:], 2, "the release starts once, and then the good revision")
	})
}

func TestCrashBeforeNewSandboxCounts(t *testing.T) {
	withRollouts(t, 1, func(r *rolloutFixture) {
		r.setMaxUnavailable(1)
		r.apply()
		r.applyImage("bad")
		r.expect(apps.ReasonRolledBack, "web-0=1")
		require.Len(r, r.calls("StartContainer", "web-0"), 5, "the good revision starts twice, and the release three times")
		require.Len(r, r.calls("RunPodSandbox", "web-0"), 2)
	})
}

func TestSomePodsKeepTheirSandboxAfterFailedSwap(t *testing.T) {
	needs.Long(t)
	for name, prepare := range map[string]func(template *corev1.PodTemplateSpec){
		"another container runs": func(template *corev1.PodTemplateSpec) {
			template.Spec.Containers = append(template.Spec.Containers, corev1.Container{Name: "log", Image: "log:1"})
		},
		"template asks for swaps": func(template *corev1.PodTemplateSpec) {
			template.Annotations = map[string]string{pod.KeepEmptyDirsAnnotation: "true"}
		},
	} {
		t.Run(name, func(t *testing.T) {
			withLeftovers(t, func(r *leftoverFixture) {
				prepare(&r.web.Spec.Template)
				r.apply()
				r.applyImage("2")
				require.Greater(r, r.collisions.Load(), int32(1))
				require.Equal(r, 1, r.sandboxes())
			})
		})
	}
}

// An init container that ran again on the emptyDir that it has filled could fail for good, or overwrite the program's data.
func TestFailedRestartRunsNoInitContainerOnFilledEmptyDir(t *testing.T) {
	for readOnly, sandboxes := range map[bool]int{false: 1, true: 2} {
		withLeftovers(t, func(r *leftoverFixture) {
			spec := &r.web.Spec.Template.Spec
			spec.Volumes = []corev1.Volume{{Name: "repo", EmptyDir: &corev1.EmptyDirVolumeSource{}}}
			spec.InitContainers = []corev1.Container{{
				Name: "clone", Image: "tool:1", Command: succeedSoon(),
				VolumeMounts: []corev1.VolumeMount{{Name: "repo", MountPath: "/repo", ReadOnly: readOnly}},
			}}
			r.apply()
			_, err := r.a.Restart(r.Context(), "shop", "web-0", nil) // the restart of the workload would replace a pod that has filled it
			require.NoError(r, err)
			r.advance(30 * time.Second)
			require.Equal(r, !readOnly, r.collisions.Load() > 0, "only that pod restarts in place")
			require.Equal(r, sandboxes, r.sandboxes())
		})
	}
}
