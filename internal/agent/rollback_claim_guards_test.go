package agent

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/claims"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// guardFixture is a dataFixture that records which schema each start of db:1 finds. Its images differ in these ways:
//
//	db:1         needs three seconds to become ready, and five seconds to stop
//	db:quick     migrates and crashes at once
//	db:stubborn  migrates for ever, and ignores SIGTERM
//	writer:1     writes a row, and then waits
type guardFixture struct {
	*dataFixture
	schemasOfOldImage []string // guarded by mu
}

var oldBuildID = "sha256:" + strings.Repeat("1", 64)

func withGuardedData(t *testing.T, test func(g *guardFixture)) {
	t.Helper()
	d := &dataFixture{claim: "data"}
	g := &guardFixture{dataFixture: d}
	programs := map[string]fakecri.Program{
		"db:1": g.oldImage, "db:old": g.oldImage,
		"db:2": d.database("2", 12*time.Second), "db:half": d.database("half", 20*time.Second), "db:slow": d.database("slow", 24*time.Hour),
		"db:quick": g.quickImage, "db:stubborn": g.stubbornImage, "writer:1": g.writerImage,
	}
	withRolloutsOf(t, 1, programs, func(r *rolloutFixture) {
		d.rolloutFixture = r
		r.cri.SetImage(fakecri.Image{Ref: "db:1", ID: oldBuildID, Present: true})
		r.mountClaim("data")
		metav1.SetMetaDataAnnotation(&r.web.ObjectMeta, pod.RollbackVolumeAnnotation, "data")
		r.web.Spec.Strategy = appsv1.DeploymentStrategy{Type: appsv1.RecreateDeploymentStrategyType}
		r.mainContainer().ReadinessProbe = dataProbe()
		d.release("1", 15*time.Second)
		d.expectData(apps.ReasonAvailable, "Bound=1")
		test(g)
	})
}

func (g *guardFixture) oldImage(ctx context.Context, p *fakecri.Process) int {
	if slices.Contains(p.Command, "stubborn") { // a new build of the tag
		if slices.Contains(p.Command, "--after-term") {
			idle(ctx, p)
		}
		return g.stubbornImage(ctx, p)
	}
	if schema, err := os.ReadFile(g.path("data", "schema")); err == nil {
		g.mu.Lock()
		g.schemasOfOldImage = append(g.schemasOfOldImage, string(schema))
		g.mu.Unlock()
	}
	code := g.database("1", 3*time.Second)(ctx, p)
	if code == 0 {
		ignoreTermFor(ctx, 5*time.Second)
	}
	return code
}

func (g *guardFixture) quickImage(_ context.Context, p *fakecri.Process) int {
	_ = g.storeSchema("quick") // the tests check the schema
	p.Sleep(time.Second)
	return 1
}

func (g *guardFixture) stubbornImage(ctx context.Context, _ *fakecri.Process) int {
	_ = g.storeSchema("stubborn") // the tests check the schema
	ignoreTermFor(ctx, 24*time.Hour)
	return 1
}

func (g *guardFixture) writerImage(ctx context.Context, p *fakecri.Process) int {
	if os.WriteFile(g.path("data", "row"), nil, 0o600) != nil {
		return 1
	}
	return idle(ctx, p)
}

func ignoreTermFor(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}

// writeRow acts as a client, which reaches only a ready pod.
func (g *guardFixture) writeRow() {
	g.Helper()
	require.True(g, g.ready("web-0"))
	require.NoError(g, os.WriteFile(g.path("data", "row"), nil, 0o600))
}

func (g *guardFixture) requireRow() {
	g.Helper()
	found, err := filepath.Glob(g.path("*", "row"))
	require.NoError(g, err)
	require.Contains(g, found, g.path("data", "row"), "the claim has lost the row")
}

func (g *guardFixture) requireOldImageSawOnlyItsSchema() {
	g.Helper()
	g.mu.Lock()
	defer g.mu.Unlock()
	foreign := slices.DeleteFunc(slices.Clone(g.schemasOfOldImage), func(schema string) bool { return schema == "1" })
	require.Empty(g, foreign, "db:1 has started on migrated data")
}

// backUpState copies the state file. The returned function puts that copy back, which needs a stopped agent.
func (g *guardFixture) backUpState() (restore func()) {
	g.Helper()
	path := filepath.Join(g.cfg.RootDirectory, stateFile)
	g.stop()
	backup, err := os.ReadFile(path)
	require.NoError(g, err)
	g.start()
	g.applyFor(time.Second)
	return func() { require.NoError(g, os.WriteFile(path, backup, 0o600)) }
}

// addOtherPod declares the bare pod other, which mounts the claim.
func (g *guardFixture) addOtherPod(image string, readOnly bool) {
	p := fromSource("file", newPod("other"))
	p.Labels, p.Spec.Volumes = map[string]string{"app": "other"}, g.web.Spec.Template.Spec.Volumes
	p.Spec.Containers[0].Image = image
	p.Spec.Containers[0].VolumeMounts = []corev1.VolumeMount{{Name: "data", MountPath: "/data", ReadOnly: readOnly}}
	g.set.Pods = []*corev1.Pod{p}
}

// The rollback is decided while the copy is restorable, so no pod is on trial any more when the restore is cancelled.
func TestRollbackIsCancelledIfItsRestoreDoesNotHappen(t *testing.T) {
	t.Run("the restore fails", func(t *testing.T) {
		withGuardedData(t, func(g *guardFixture) {
			g.release("half", 15*time.Second)
			g.delayTasks(claims.Restore, time.Hour)
			g.advance(failureTime + 10*time.Minute)
			g.requireOldImageSawOnlyItsSchema()
			g.expectData(isHeld, "Bound=half, Copy=1, Copy=half")
		})
	})
	t.Run("the copy is abandoned while the release stops", func(t *testing.T) {
		withGuardedData(t, func(g *guardFixture) {
			g.web.Spec.ProgressDeadlineSeconds = new(int32(30))
			g.release("stubborn", 45*time.Second)
			require.Equal(g, "Restored", g.status().Rollback.State)
			delete(g.web.Annotations, pod.RollbackVolumeAnnotation)
			g.applyFor(time.Minute)
			g.requireOldImageSawOnlyItsSchema()
			g.expectData(isHeld, "Bound=stubborn, Copy=1")
		})
	})
}

// A new build of the same tag keeps the template, so its pod is still on trial after the rollback has been decided.
func TestRollbackIsCancelledIfANewBuildMigratesBeforeItGoesBack(t *testing.T) {
	withGuardedData(t, func(g *guardFixture) {
		delete(g.web.Annotations, pod.RollbackVolumeAnnotation)
		g.web.Spec.ProgressDeadlineSeconds = new(int32(5))
		g.applyFor(time.Second)
		g.cri.SetImage(fakecri.Image{Ref: "db:old", ID: oldBuildID, Present: true}) // the fake runtime keeps no image without a name
		g.cri.SetImage(fakecri.Image{Ref: "db:1", ID: "sha256:new", Present: true, Command: []string{"stubborn", "--after-term"}})
		require.NoError(g, g.cri.ExitNamed(containerKey(g.testAgent, "web-0", "main"), 1, "Error"))
		g.advance(13 * time.Second) // the deadline is twice the time until a regular run has passed
		require.Contains(g, g.status().Rollback.Next, "before a rollback", "the first check has found no change")

		// The build migrates during its grace period. The second check finds that in a stopped pod too.
		g.whileStopped(func() { g.advance(30 * time.Second) })
		g.requireOldImageSawOnlyItsSchema()
		g.expectData(isHeld, "Bound=stubborn")
	})
}

func TestRecreateAddsNoOldPodBesideAPodThatMustNotGoBack(t *testing.T) {
	for name, c := range map[string]struct {
		tag, state   string
		held, paused bool
	}{
		// A paused Deployment otherwise adds pods with the revision from before the release.
		"the release has migrated data during its trial": {tag: "slow", state: "Trial", paused: true},
		// After a failure, a new pod otherwise gets the good revision.
		"the failed release is held": {tag: "quick", state: "NoRollback", held: true},
	} {
		t.Run(name, func(t *testing.T) {
			withGuardedData(t, func(g *guardFixture) {
				delete(g.web.Annotations, pod.RollbackVolumeAnnotation)
				if c.held {
					g.onFailure(apps.OnFailureHold)
				}
				g.release(c.tag, time.Minute)
				require.Equal(g, c.state, g.status().Rollback.State)

				g.web.Spec.Replicas, g.web.Spec.Paused = new(int32(2)), c.paused
				g.apply()
				g.requireOldImageSawOnlyItsSchema()
				require.Equal(g, "db:"+c.tag, g.getPod("web-1").Spec.Containers[0].Image)
			})
		})
	}
}

func TestWritesToAReadyPodWithoutAProbeSurviveARevert(t *testing.T) {
	for name, startWithoutProbe := range map[string]func(g *guardFixture){
		// The annotation needs a probe, so the copy is abandoned before this pod starts.
		"a correction removes the probe": func(g *guardFixture) {
			g.mainContainer().ReadinessProbe.Exec.Command = []string{"false"}
			g.release("2", 30*time.Second)
			g.mainContainer().ReadinessProbe = nil
			g.apply()
		},
		// The manifest has a probe, so the annotation applies. Only the pod's readiness shows that it has served.
		"a pause keeps the probe from the pod": func(g *guardFixture) {
			g.mainContainer().ReadinessProbe = nil
			g.release("2", time.Second) // the old pod is still stopping
			g.mainContainer().ReadinessProbe, g.web.Spec.Paused = dataProbe(), true
			g.apply()
		},
	} {
		t.Run(name, func(t *testing.T) {
			withGuardedData(t, func(g *guardFixture) {
				startWithoutProbe(g)
				require.Nil(g, g.getPod("web-0").Spec.Containers[0].ReadinessProbe)
				require.Len(g, g.eventsWithReason("web", "ClaimCopied"), 1)
				g.writeRow()

				g.mainContainer().ReadinessProbe, g.web.Spec.Paused = dataProbe(), false
				g.release("1", time.Minute)
				g.requireRow()
			})
		})
	}
}

func TestOldStateFileDoesNotDisplaceWhatTheEarlierImageHasWrittenSince(t *testing.T) {
	withGuardedData(t, func(g *guardFixture) {
		// An update in place keeps the pod's UID, so the old state file still describes the running pod.
		g.web.Spec.Strategy = appsv1.DeploymentStrategy{}
		g.release("half", 10*time.Second)
		restoreState := g.backUpState()

		// The user repairs the data by hand, and reverts.
		uid := g.uid("web-0")
		g.whileStopped(func() {
			require.NoError(g, os.WriteFile(g.path("data", "schema"), []byte("1"), 0o600))
			g.release("1", 5*time.Second)
		})
		require.Equal(g, uid, g.uid("web-0"))
		g.writeRow()

		// After a power cut no probe passes at first, so only the image shows that the copy is outdated.
		g.stop()
		g.cri.Reboot()
		require.NoError(g, g.cri.Resume())
		restoreState()
		g.start()
		g.applyFor(time.Minute)
		g.requireRow()
		require.True(g, g.ready("web-0"))
	})
}

func TestWritesOfAPodThatAdmissionHasNotSeenSurviveAFailedRelease(t *testing.T) {
	needs.Long(t)
	for name, startWriter := range map[string]func(g *guardFixture){
		"a sidecar is injected into a reader": func(g *guardFixture) {
			g.addOtherPod("tool:1", true)
			g.applyFor(5 * time.Second)
			g.setSidecarSet("writer", strings.Join([]string{
				"selector: {matchLabels: {app: other}}",
				"volumes: [{name: data, persistentVolumeClaim: {claimName: data}}]",
				`containers: [{name: writer, image: "writer:1", volumeMounts: [{name: data, mountPath: /data}]}]`,
			}, "\n"), injectExisting)
			g.applyFor(5 * time.Second)
		},
		"the state file is older than the writer": func(g *guardFixture) {
			restoreState := g.backUpState()
			g.addOtherPod("writer:1", false)
			g.applyFor(5 * time.Second)
			g.stop()
			restoreState()
			g.start()
			g.applyFor(5 * time.Second)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withGuardedData(t, func(g *guardFixture) {
				g.release("half", 10*time.Second)
				startWriter(g)
				g.requireRow()

				g.set.Pods = nil // a pod that still mounts the claim would prevent the restore by itself
				g.applyFor(failureTime)
				g.requireRow()
				g.requireOldImageSawOnlyItsSchema()
				g.expectData(isHeld, "Bound=half, Copy=1")
			})
		})
	}
}

// Such a predecessor has no owner, so only the change PodStopped makes the workload decide again.
func TestCopyBeginsWhenAPredecessorKnownOnlyFromTheRuntimeHasStopped(t *testing.T) {
	withGuardedData(t, func(g *guardFixture) {
		g.restartWithFile(nil, true)
		g.release("2", 3*time.Second)
		require.Len(g, g.running(), 1, "the predecessor is still stopping")

		g.advance(time.Minute)
		g.expectData(apps.ReasonAvailable, "Bound=2, Copy=1")
	})
}
