package agent

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/runtime/fakecri"
)

func claimWithMode(name string, mode corev1.PersistentVolumeAccessMode) objects.Object {
	return &corev1.PersistentVolumeClaim{
		ObjectMeta: metaOf(name), Spec: corev1.PersistentVolumeClaimSpec{AccessModes: []corev1.PersistentVolumeAccessMode{mode}},
	}
}

func mountSinglePodClaim(r *rolloutFixture) {
	r.mountClaim("data")
	r.set.Objects = []objects.Object{claimWithMode("data", corev1.ReadWriteOncePod)}
}

// declareWriter declares the Deployment db, which mounts the volumes of web.
func declareWriter(r *rolloutFixture, readOnly bool) {
	r.setNeighbour("app:1", func(c *corev1.Container) {
		c.VolumeMounts = []corev1.VolumeMount{{Name: "data", MountPath: "/data", ReadOnly: readOnly}}
	})
	apis.TemplateOf(r.set.Workloads[0]).Spec.Volumes = r.web.Spec.Template.Spec.Volumes
}

// editPodSpec makes an edit that needs a new pod.
func editPodSpec(r *rolloutFixture) { r.web.Spec.Template.Spec.Hostname += "a" }

// startTwoWriters starts two replicas on a ReadWriteOncePod claim, as earlier nodelet versions did.
func startTwoWriters(r *rolloutFixture) {
	mountSinglePodClaim(r)
	declared := r.set.Objects
	r.web.Spec.Replicas, r.set.Objects = new(int32(2)), []objects.Object{claimWithMode("data", corev1.ReadWriteOnce)}
	r.apply()
	r.set.Objects = declared
	require.Empty(r, r.apply())
	require.Equal(r, []string{"web-0 main", "web-1 main"}, r.running())
}

func TestReplacementInheritsASinglePodClaim(t *testing.T) {
	forEachStrategyWith(t, nil, func(r *rolloutFixture) {
		mountSinglePodClaim(r)
		r.apply()
		declareWriter(r, false)
		require.Empty(r, r.apply())
		require.Equal(r, pod.ReasonClaimInUse, r.getPod("db-0").Status.Reason)
		require.Equal(r, "claim data is ReadWriteOncePod, and pod web-0 must stop first", r.getPod("db-0").Status.Message)

		require.Equal(r, "-web-0 +web-0=2", r.applyImage("2"))
		editPodSpec(r)
		require.Equal(r, "-web-0 +web-0=2", r.apply())
		require.NoError(r, r.a.DeletePod(r.Context(), types.NamespacedName{Namespace: "shop", Name: "web-0"}, false))
		require.Equal(r, "-web-0 +web-0=2", r.apply())
		r.reboot()
		require.Equal(r, []string{"web-0 main"}, r.running())

		declareWriter(r, false)
		apis.TemplateOf(r.set.Workloads[0]).Spec.PriorityClassName = "system-node-critical"
		editPodSpec(r)
		require.Equal(r, "-web-0 +web-0=2", r.apply(), "even a pod that admission prefers keeps waiting")

		r.web.Spec.Replicas = new(int32(0))
		require.Equal(r, "-web-0 +db-0=1", r.apply())
	})
}

func TestOnlyWritersOfASinglePodClaimWait(t *testing.T) {
	withRollouts(t, 1, func(r *rolloutFixture) {
		mountSinglePodClaim(r)
		declareWriter(r, true)
		r.apply()
		require.Equal(r, []string{"db-0 main", "web-0 main"}, r.running())
		editPodSpec(r)
		require.Equal(r, "-web-0 +web-0=1", r.apply())
	})
}

func TestCommandAndServerTakeTurnsOnASinglePodClaim(t *testing.T) {
	withRollouts(t, 1, func(r *rolloutFixture) {
		mountSinglePodClaim(r)
		r.apply()
		require.NoError(r, r.runCommand("fix"))
		require.Empty(r, r.apply())
		require.NoError(r, r.a.StopPod(r.Context(), "shop", "web-0", nil))
		require.Equal(r, "-web-0 +fix-0=1", r.apply())

		require.NoError(r, r.a.StartPod(r.Context(), "shop", "web-0"))
		require.Empty(r, r.apply())
		require.Equal(r, pod.ReasonClaimInUse, r.getPod("web-0").Status.Reason)
		r.restart()
		require.Empty(r, r.apply())

		require.NoError(r, r.a.DeleteJob(r.Context(), types.NamespacedName{Namespace: "shop", Name: "fix"}, false))
		require.Equal(r, "-fix-0 +web-0=1", r.apply())
	})
}

func TestDrainedPodKeepsItsSinglePodClaim(t *testing.T) {
	withRollouts(t, 1, func(r *rolloutFixture) {
		mountSinglePodClaim(r)
		r.apply()
		declareWriter(r, false)
		r.apply()
		require.NoError(r, r.a.Drain(r.Context()))
		require.Equal(r, "-web-0", r.apply())
		require.NoError(r, r.a.Undrain(r.Context()))
		require.Equal(r, "+web-0=1", r.apply())
	})
}

func TestRunningWritersOfASinglePodClaimKeepServing(t *testing.T) {
	withRollouts(t, 2, func(r *rolloutFixture) {
		startTwoWriters(r)
		r.reboot()
		require.Len(r, r.running(), 2)
		editPodSpec(r)
		require.Empty(r, r.applyFor(6*time.Minute), "the replacement could not start")
		require.Contains(r, r.cause(apps.ProblemUpdateWaiting), "PersistentVolumeClaim shop/data (ClaimInUse)")

		r.web.Spec.Replicas = new(int32(1))
		r.applyFor(time.Minute)
		require.Equal(r, []string{"web-0 main"}, r.running())
		require.Equal(r, "a", r.getPod("web-0").Spec.Hostname)
	})
}

func TestRecreateAndScaleDownEndWithOneWriter(t *testing.T) {
	withRollouts(t, 2, func(r *rolloutFixture) {
		r.web.Spec.Strategy = appsv1.DeploymentStrategy{Type: appsv1.RecreateDeploymentStrategyType}
		startTwoWriters(r)
		r.applyImage("2")
		require.Len(r, r.running(), 1)
		require.Equal(r, "main=app:2", r.images("web-0")+r.images("web-1"))
	})
	withRollouts(t, 2, func(r *rolloutFixture) {
		startTwoWriters(r)
		require.NoError(r, r.a.DeletePod(r.Context(), types.NamespacedName{Namespace: "shop", Name: "web-0"}, false))
		require.Equal(r, "-web-0", r.apply())
		r.web.Spec.Replicas = new(int32(1))
		require.Equal(r, "-web-1 +web-0=1", r.apply(), "the surplus pod is no substitute for the pod that waits for it")
	})
}

func TestPodsExchangeSinglePodClaims(t *testing.T) {
	withRollouts(t, 1, func(r *rolloutFixture) {
		for _, claims := range [][2]string{{"blue", "green"}, {"green", "blue"}} {
			r.mountClaim(claims[0])
			declareWriter(r, false)
			r.mountClaim(claims[1])
			r.set.Objects = []objects.Object{claimWithMode("blue", corev1.ReadWriteOncePod), claimWithMode("green", corev1.ReadWriteOncePod)}
			r.apply()
			require.Len(r, r.running(), 2)
			require.Equal(r, claims[1], r.getPod("web-0").Spec.Volumes[0].PersistentVolumeClaim.ClaimName)
		}
	})
}

func writingTask(c chartFixture, name string) batchv1.JobSpec {
	spec := c.taskSpec(name)
	spec.Template.Spec.Volumes = c.web.Spec.Template.Spec.Volumes
	spec.Template.Spec.Containers[0].VolumeMounts = c.mainContainer().VolumeMounts
	return spec
}

func TestHooksOfAnUnsafeManifestShareASinglePodClaim(t *testing.T) {
	for _, unsafeOrigin := range []string{"/file/web", "/file/data"} { // the hook's file, and the claim's file
		withChart(t, func(c chartFixture) {
			mountSinglePodClaim(c.rolloutFixture)
			c.set.Problems = []objects.Problem{{Origin: unsafeOrigin, Reason: objects.ReasonUnsafe}}
			hook := &batchv1.Job{ObjectMeta: metaOf("migrate"), Spec: writingTask(c, "migrate")}
			hook.Annotations["helm.sh/hook"] = "post-install,pre-upgrade"
			c.put(hook)
			require.Equal(c, "+web-0=1 migrate", c.applyFor(2*time.Minute), "the server does not wait for the hook either")
			c.mainContainer().Image = "app:2"
			require.Equal(c, "migrate -web-0 +web-0=2", c.applyFor(2*time.Minute))
		})
	}
}

func TestUpgradeHookDoesNotWaitForASinglePodClaim(t *testing.T) {
	withChart(t, func(c chartFixture) {
		mountSinglePodClaim(c.rolloutFixture)
		hook := &batchv1.Job{ObjectMeta: metaOf("migrate"), Spec: writingTask(c, "migrate")}
		hook.Annotations["helm.sh/hook"] = "pre-upgrade"
		c.put(hook)
		c.apply()
		c.mainContainer().Image = "app:2"
		require.Equal(c, "migrate -web-0 +web-0=2", c.applyFor(2*time.Minute))
	})
}

func TestCronJobSharesASinglePodClaimOnlyInAnUnsafeManifest(t *testing.T) {
	needs.Long(t)
	withChart(t, func(c chartFixture) {
		mountSinglePodClaim(c.rolloutFixture)
		c.apply()
		c.put(&batchv1.CronJob{ObjectMeta: metaOf("backup"), Spec: batchv1.CronJobSpec{
			Schedule: "* * * * *", JobTemplate: batchv1.JobTemplateSpec{Spec: writingTask(c, "backup")},
		}})
		c.set.Problems = []objects.Problem{{Origin: "/file/other", Reason: objects.ReasonUnsafe}, {Origin: "/file/web"}}
		require.Empty(c, c.applyFor(3*time.Minute))
		c.set.Problems = []objects.Problem{{Origin: "/file/web", Reason: objects.ReasonUnsafe}}
		require.Contains(c, c.applyFor(2*time.Minute), "backup")

		c.restart()
		c.advance(10 * time.Minute) // the source is unreachable
		require.Greater(c, len(c.running()), 1)

		require.NoError(c, c.a.StopPod(c.Context(), "shop", "web-0", nil))
		c.applyFor(90 * time.Second)
		require.NoError(c, c.runCommand("fix"))
		require.Contains(c, c.getPod("fix-0").Status.Message, "pod backup-", "a command waits for every writer")
	})
}

func TestCriticalBarePodWaitsForASinglePodClaim(t *testing.T) {
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		set := podAndClaimManifests("data")
		set.Objects = []objects.Object{claimWithMode("data", corev1.ReadWriteOncePod)}
		s.sendSet(set)
		s.advance(time.Second)
		second := editedPod(set.Pods[0], func(p *corev1.Pod) { p.Name, p.Spec.PriorityClassName = "b", "system-node-critical" })
		set.Pods = append(set.Pods, second)
		s.sendSet(set)
		s.advance(time.Minute)
		require.Equal(s, []string{"a main"}, s.running())
	})
}
