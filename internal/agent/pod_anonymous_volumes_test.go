package agent

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/unshare"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// databaseImage returns options with an image that declares the empty VOLUME /db/data.
func databaseImage(t *testing.T) fakecri.Options {
	t.Helper()
	unshare.Require(t)
	files := filepath.Join(t.TempDir(), "image")
	require.NoError(t, os.Mkdir(files, 0o700))
	return fakecri.Options{Images: []fakecri.Image{{Ref: "db:1", Present: true, Volumes: map[string]string{"/db/data/": files}}}}
}

func databasePod(name, hostPath, mountPath string) *corev1.Pod {
	return podWithCPU(name, "0", func(p *corev1.Pod) {
		p.Spec.Volumes = []corev1.Volume{{Name: "disk", HostPath: &corev1.HostPathVolumeSource{Path: hostPath}}}
		p.Spec.Containers[0].Image, p.Spec.Containers[0].ImagePullPolicy = "db:1", corev1.PullIfNotPresent
		p.Spec.Containers[0].VolumeMounts = []corev1.VolumeMount{{Name: "disk", MountPath: mountPath}}
	})
}

// countAnonymousVolumes returns how many anonymous volumes each container of the runtime has. It fails unless all of them have run.
func countAnonymousVolumes(s *testAgent) (counts []int) {
	s.Helper()
	for _, c := range s.cri.Snapshot().Containers {
		require.NotEqual(s, runtimeapi.ContainerState_CONTAINER_CREATED, c.State)
		mounts, err := s.a.components.Client.ContainerMounts(s.Context(), c.ID)
		require.NoError(s, err)
		counts = append(counts, len(mounts.Anonymous))
	}
	return counts
}

func TestImageVolumeBelowAMountIsNotAnonymous(t *testing.T) {
	withAgent(t, databaseImage(t), fileSource, func(s *testAgent) {
		db := databasePod("db", s.TempDir(), "/db")
		s.send("file", db)
		require.Equal(s, []int{0}, countAnonymousVolumes(s))
		require.Zero(s, s.getPod("db").Status.ContainerStatuses[0].RestartCount)

		s.restart()
		s.send("file", db)
		require.Len(s, s.calls("StartContainer", "db"), 1, "the added mount is not part of the container's hash")
		s.send("file")
		s.advance(time.Minute)
	})
}

func TestOtherContainersAreCreatedOnce(t *testing.T) {
	withAgent(t, databaseImage(t), fileSource, func(s *testAgent) {
		s.send("file", databasePod("exact", s.TempDir(), "/db/data"), databasePod("beside", s.TempDir(), "/other"))
		require.Len(s, s.calls("CreateContainer", ""), 2)
		verboseLookups := func() int {
			return len(slices.DeleteFunc(s.calls("ImageStatus", ""), func(c fakecri.Call) bool {
				r, _ := c.Request.(*runtimeapi.ImageStatusRequest)
				return !r.GetVerbose()
			}))
		}
		before := verboseLookups()
		s.send("file", databasePod("third", s.TempDir(), "/other"), podWithCPU("plain", "0"))
		s.advance(time.Minute)
		require.Len(s, s.running(), 2)
		require.Equal(s, before, verboseLookups())
	})
}

func TestImageVolumeOfAClusterPodStaysAnonymous(t *testing.T) {
	withAgent(t, databaseImage(t), []string{pod.ClusterSource}, func(s *testAgent) {
		s.send(pod.ClusterSource, databasePod("db", s.TempDir(), "/db"))
		require.Equal(s, []int{1}, countAnonymousVolumes(s))
		require.Len(s, s.calls("CreateContainer", ""), 1)
	})
}

// seededImage returns an image that has a file in its VOLUME /db/data.
func seededImage(tb testing.TB, ref, id string) fakecri.Image {
	tb.Helper()
	files := filepath.Join(tb.TempDir(), "image")
	require.NoError(tb, os.Mkdir(files, 0o700))
	require.NoError(tb, os.WriteFile(filepath.Join(files, "seed"), nil, 0o600))
	return fakecri.Image{Ref: ref, ID: id, Present: true, Volumes: map[string]string{"/db/data": files}}
}

func TestImageVolumeWithFilesBlocksTheStartUnlessItIsIgnored(t *testing.T) {
	withAgent(t, databaseImage(t), fileSource, func(s *testAgent) {
		s.cri.SetImage(seededImage(s, "db:1", "sha256:first"))
		db := databasePod("db", s.TempDir(), "/db")
		db.Spec.InitContainers = slices.Clone(db.Spec.Containers)
		db.Spec.InitContainers[0].Name, db.Spec.InitContainers[0].VolumeMounts = "init", []corev1.VolumeMount{{Name: "disk", MountPath: "/disk"}}
		initialize := func() {
			s.send("file", db)
			require.NoError(s, s.cri.ExitNamed(containerKey(s, "db", "init"), 0, "Completed"))
		}
		initialize()
		s.advance(time.Minute)
		s.restart()
		s.send("file", db)
		s.advance(time.Minute)
		require.Equal(s, pod.ReasonFailedMount, s.waitingReason("db"), "the run of the init container does not count")
		require.Contains(s, s.why(), `{name: disk, mountPath: "/db/data", subPath: "data"}`)

		s.send("file", editedPod(db.DeepCopy(), func(p *corev1.Pod) {
			metav1.SetMetaDataAnnotation(&p.ObjectMeta, pod.IgnoreProblemsAnnotation, apps.ProblemHiddenVolume)
		}))
		s.advance(6 * time.Minute)
		require.Equal(s, []string{"db main"}, s.running())

		s.send("file", db)
		s.cri.SetImage(seededImage(s, "db:1", "sha256:second"))
		s.bootAgain()
		initialize()
		s.advance(time.Minute)
		require.Equal(s, []string{"db main"}, s.running(), "it has run the image")
	})
}

func TestNewBuildMustNotHideTheDataOfItsPredecessor(t *testing.T) {
	withAgent(t, databaseImage(t), fileSource, func(s *testAgent) {
		db := databasePod("db", s.TempDir(), "/db")
		s.send("file", db)
		s.restart()
		s.send("file", db)
		s.cri.SetImage(seededImage(s, "db:1", "sha256:second"))
		s.crash("db")
		s.advance(time.Minute)
		require.Equal(s, pod.ReasonFailedMount, s.waitingReason("db"))
		s.send("file")
		s.advance(time.Minute)
	})
}

func TestWorkloadWithoutPodsKeepsItsHiddenVolume(t *testing.T) {
	unshare.Require(t)
	withRollouts(t, 1, func(r *rolloutFixture) {
		r.cri.SetImage(seededImage(r, "app:1", "sha256:first"))
		r.cri.SetImage(seededImage(r, "app:2", "sha256:second"))
		db := databasePod("db", r.TempDir(), "/db")
		r.web.Spec.Template.Spec.Volumes, r.mainContainer().VolumeMounts = db.Spec.Volumes, db.Spec.Containers[0].VolumeMounts
		metav1.SetMetaDataAnnotation(&r.web.ObjectMeta, pod.IgnoreProblemsAnnotation, apps.ProblemHiddenVolume)
		r.applyFor(15 * time.Minute)
		r.expect(apps.ReasonAvailable, "web-0=1")

		delete(r.web.Annotations, pod.IgnoreProblemsAnnotation)
		r.web.Spec.Replicas = new(int32(0))
		r.apply()
		require.NoError(r, r.a.store.SaveEntries("ImageLastRun", nil, r.lastRunKeys())) // as in the state of 0.6.0
		r.reboot()
		r.web.Spec.Replicas = new(int32(1))
		r.apply()
		r.expect(apps.ReasonAvailable, "web-0=1")

		require.NoError(r, r.runCommand("dump"))
		r.advance(10 * time.Second)
		require.Len(r, r.running(), 2, "a one-off command starts like its workload")

		r.applyImage("2")
		r.advance(15 * time.Minute)
		require.Equal(r, "main=app:1", r.images("web-0"), "another image is refused, and the release is rolled back")
	})
}

func TestImageVolumeWithFilesStartsOnTheNodeOfACluster(t *testing.T) {
	withAgent(t, databaseImage(t), fileSource, func(s *testAgent) {
		s.cri.SetImage(seededImage(s, "db:1", "sha256:first"))
		s.stop()
		s.joinCluster()
		s.start()
		defer s.closeReporter()
		s.send("file", databasePod("db", s.TempDir(), "/db"))
		require.Equal(s, []string{"db-edge main"}, s.running())
	})
}

// The draft has the anonymous volume, and outlives an agent that dies or a call that fails.
func TestDraftIsNeverStarted(t *testing.T) {
	needs.Long(t)
	for faultName, fault := range map[string]fakecri.Fault{
		"lost response":  {RPC: "CreateContainer", Mode: fakecri.FailAfter},
		"failed status":  {RPC: "ContainerStatus"},
		"failed removal": {RPC: "RemoveContainer"},
		"crash":          {RPC: "RemoveContainer", Mode: fakecri.HangBefore},
	} {
		for shape, edit := range map[string]func(*corev1.PodSpec){
			"container":     func(*corev1.PodSpec) {},
			"never restart": func(spec *corev1.PodSpec) { spec.RestartPolicy = corev1.RestartPolicyNever },
			"init container": func(spec *corev1.PodSpec) {
				spec.RestartPolicy, spec.InitContainers = corev1.RestartPolicyNever, slices.Clone(spec.Containers)
				spec.InitContainers[0].Name = "init"
			},
		} {
			t.Run(faultName+", "+shape, func(t *testing.T) {
				withAgent(t, databaseImage(t), fileSource, func(s *testAgent) {
					db := databasePod("db", s.TempDir(), "/db")
					edit(&db.Spec)
					s.cri.Inject(fault)
					s.send("file", db)
					if fault.Mode == fakecri.HangBefore {
						s.restart()
						s.send("file", db)
					}
					s.advance(time.Minute)
					require.Len(s, s.running(), 1)
					require.Equal(s, []int{0}, countAnonymousVolumes(s))
					require.Len(s, s.calls("StartContainer", "db"), 1)
					s.send("file")
					s.advance(time.Minute)
				})
			})
		}
	}
}
