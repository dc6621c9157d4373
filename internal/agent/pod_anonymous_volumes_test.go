package agent

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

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
