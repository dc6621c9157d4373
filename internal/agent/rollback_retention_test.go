package agent

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/images"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/runtime/fakecri"
)

func TestImageGCKeepsReferencedImages(t *testing.T) {
	needs.Long(t)
	referenced := []string{"cronjob:1", "scaled:1", "suspended:1", "mesh:1", "empty:1"}
	present := []fakecri.Image{{Ref: "pause:1", Present: true, Pinned: true}} // nothing is removed while the sandbox image is unknown
	for _, ref := range slices.Concat(referenced, []string{"unused:1"}) {
		present = append(present, fakecri.Image{Ref: ref, Present: true})
	}
	for name, collect := range map[string]func(s *testAgent){
		"periodic":      func(s *testAgent) { s.advance(3 * images.GCPeriod) },
		"disk pressure": func(s *testAgent) { _ = s.a.components.Images.Purge(s.Context()) }, // fails until the source has synced
	} {
		t.Run(name, func(t *testing.T) {
			withAgent(t, fakecri.Options{Images: present}, fileSource, func(s *testAgent) {
				remaining := func() []string {
					collect(s)
					return slices.DeleteFunc(slices.Concat(referenced, []string{"unused:1"}), func(image string) bool {
						ref, err := s.a.components.Client.ImageRef(s.Context(), image)
						require.NoError(s, err)
						return ref == ""
					})
				}
				s.cfg.ImageMinimumGCAge = metav1.Duration{}
				if name == "periodic" {
					s.cfg.ImageMaximumGCAge = metav1.Duration{Duration: time.Minute}
				}
				suspended := jobOf("restore", "suspended:1").(*batchv1.Job)
				suspended.Spec.Suspend = new(true)
				cron := apis.DefaultWorkload(&batchv1.CronJob{ObjectMeta: metaOf("backup"), Spec: batchv1.CronJobSpec{
					Schedule: "0 3 1 7 *", JobTemplate: batchv1.JobTemplateSpec{Spec: jobOf("backup", "cronjob:1").(*batchv1.Job).Spec},
				}})
				set := objects.Set{
					Source: "file", Workloads: []apps.Object{cron, deploymentOf(0, "scaled:1"), suspended},
					SidecarSets: []*kruise.SidecarSet{s.newSidecarSet("mesh", hotUpgradeSpec("mesh:1"))},
				}
				for _, before := range []int{len(referenced) + 1, len(referenced)} {
					s.restart()
					require.Len(s, remaining(), before, "nothing is removed before the source syncs")
					s.sendSet(set)
					require.Equal(s, referenced, remaining())
				}
				s.send("file")
				require.Empty(s, remaining())
			})
		})
	}
}

func TestRollbackMountsReleasedClaim(t *testing.T) {
	needs.Long(t)
	for _, order := range []string{"together", "claim first", "agent stopped"} {
		t.Run(order, func(t *testing.T) {
			withRollouts(t, 1, func(r *rolloutFixture) {
				r.mountClaim("data")
				r.apply()
				switch order {
				case "claim first":
					r.set.Objects = nil
					r.apply()
				case "agent stopped":
					r.restart()
				}
				r.mountClaim("data2")
				r.mainContainer().Image = "app:bad"
				require.Equal(r, "-web-0", r.applyFor(10*time.Second))
				list, err := r.a.Claims(r.Context(), false)
				require.NoError(r, err)
				require.Equal(r, agentapi.ClaimReleased, list.Items[0].State)
				require.Equal(r, []string{"deployment/web"}, list.Items[0].Users)
				require.ErrorContains(r, r.a.DeleteClaim(r.Context(), dataKey), "in use by deployment/web")

				r.restart()
				require.Equal(r, "+web-0=1", r.apply())
				r.reboot()
				r.expect(apps.ReasonRolledBack, "web-0=1")
				r.applyFor(12 * time.Minute) // the retries
				r.set.Pods = podAndClaimManifests("data").Pods
				require.Empty(r, r.apply(), "another pod waits for the released claim")

				r.set.Pods = nil
				require.Equal(r, "-web-0 +web-0=2", r.applyImage("2"))
				r.advance(10 * time.Minute) // the trial
				require.NoError(r, r.a.DeleteClaim(r.Context(), dataKey))
			})
		})
	}
}

func TestDeletedClaimBlocksNewPods(t *testing.T) {
	withRollouts(t, 1, func(r *rolloutFixture) {
		r.mountClaim("data")
		r.apply()
		r.set.Objects, r.web.Spec.Replicas = nil, new(int32(2))
		require.Empty(r, r.apply())
		r.mountClaim("data")
		require.Equal(r, "+web-1=1", r.apply())
	})
}

// A pod on an old spec can still restart after its Secret's manifest is deleted. The Secret is dropped when the pod is
// removed.
func TestOldVersionKeepsItsSecret(t *testing.T) {
	for name, versions := range map[string]func(s *testAgent) (before, after objects.Set){
		"postponed update of a bare pod": func(*testAgent) (before, after objects.Set) {
			old := editedPod(newPod("a"), func(p *corev1.Pod) {
				p.Spec.Containers[0].EnvFrom = []corev1.EnvFromSource{{SecretRef: &corev1.SecretEnvSource{Name: "key"}}}
			})
			next := editedPod(newPod("a"), func(p *corev1.Pod) {
				p.Spec.Hostname, p.Spec.Containers[0].Image, p.Spec.Containers[0].ImagePullPolicy = "other", "absent:1", corev1.PullNever
			})
			return objects.Set{Pods: []*corev1.Pod{old}}, objects.Set{Pods: []*corev1.Pod{next}}
		},
		"sidecar of a deleted set": func(s *testAgent) (before, after objects.Set) {
			set := s.newSidecarSet("logs", "selector: {matchLabels: {app: web}}\ncontainers: [{name: log, image: \"log:1\", envFrom: [{secretRef: {name: key}}]}]")
			return objects.Set{Pods: []*corev1.Pod{selectedPod("a")}, SidecarSets: []*kruise.SidecarSet{set}}, objects.Set{Pods: []*corev1.Pod{selectedPod("a")}}
		},
	} {
		t.Run(name, func(t *testing.T) {
			withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
				before, after := versions(s)
				secret := &corev1.Secret{ObjectMeta: metaOf("key")}
				before.Source, after.Source, before.Objects = "file", "file", []objects.Object{secret}
				s.sendSet(before)
				running := s.running()
				require.NotEmpty(s, running)
				s.sendSet(after)
				s.advance(time.Minute)
				s.stop()
				s.cri.Reboot()
				require.NoError(s, s.cri.Resume())
				s.start()
				s.advance(time.Minute)
				s.sendSet(after)
				s.advance(time.Minute)
				require.Equal(s, running, s.running())

				s.send("file")
				s.advance(time.Minute)
				require.Nil(s, s.a.components.Objects.Get(objects.Secret, pod.ObjectKey{NamespacedName: pod.KeyOf(secret)}))
				remaining, err := s.a.store.LoadEntries("RetiredObject")
				require.NoError(s, err)
				require.Empty(s, remaining)
			})
		})
	}
}

func TestRollbackUsesRemovedPriorityClass(t *testing.T) {
	withRollouts(t, 1, func(r *rolloutFixture) {
		r.web.Spec.ProgressDeadlineSeconds = new(int32(45))
		r.usePriorityClass("old", true)
		r.apply()
		r.usePriorityClass("new", false)
		r.applyImage("bad")
		r.restart()
		r.set.Pods = append(r.set.Pods, newPod("other"))
		r.apply()
		r.expect(apps.ReasonRolledBack, "web-0=1", "other=1")
		require.Equal(r, new(int32(100)), r.getPod("web-0").Spec.Priority)
		require.Empty(r, r.getPod("other").Spec.PriorityClassName, "a retained class is not the default")
		require.Len(r, r.a.components.Objects.PriorityClasses(), 2)

		r.applyImage("2")
		r.advance(15 * time.Minute)
		require.Len(r, r.a.components.Objects.PriorityClasses(), 1, "no revision needs the old class")
	})
}

func TestPredecessorNeedsItsImageDuringTrial(t *testing.T) {
	withRollouts(t, 1, func(r *rolloutFixture) {
		const id = "sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"
		r.cri.SetImage(fakecri.Image{Ref: "app:1", ID: id, Present: true})
		r.apply()
		r.applyImage("2")
		for _, want := range [][]string{{"shop/deployment/web"}, nil} {
			images, err := r.a.RevisionImages(r.Context())
			require.NoError(r, err)
			require.Equal(r, want, images.Owners[id])
			r.advance(11 * time.Minute)
		}
	})
}
