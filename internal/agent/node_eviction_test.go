package agent

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/node/eviction"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// Pods are evicted one at a time, starting with those that exceed their requests, and evictions survive an agent
// restart. After the pressure transition period, pods resume one at a time, highest priority first.
func TestEvictionLifecycle(t *testing.T) {
	withPressure(t, func(s *testAgent, g *fakeStats) {
		pods := []*corev1.Pod{
			newPod("greedy"), withPriority(newPod("important"), 10), withMemoryRequest(newPod("modest"), "1Gi"),
			withPriority(newPod("critical"), pod.CriticalPriority),
		}
		for name, bytes := range map[string]int64{"greedy": 3 * gibi, "important": 2 * gibi, "modest": gibi / 2, "critical": 4 * gibi} {
			g.setUsage(name, eviction.Pod{MemoryBytes: bytes, Containers: []eviction.Container{{Name: "main", MemoryBytes: bytes}}})
		}
		s.send("file", pods...)
		require.Len(s, s.running(), 4)
		g.setAvailable(eviction.Memory, gibi)
		s.advance(time.Minute)
		require.Len(s, s.running(), 4)
		require.Empty(s, s.a.Status(s.Context()).Pressures)

		g.setAvailable(eviction.Memory, 1<<20)
		s.advance(3 * time.Second) // memory pressure is detected within a second
		require.Equal(s, []string{"critical main", "important main", "modest main"}, s.running())
		require.Equal(s, []int64{2}, s.stopTimeouts("greedy"), "the minimum grace period")
		reported := s.getPod("greedy").Status
		require.Equal(s, corev1.PodPending, reported.Phase)
		require.Equal(s, "Evicted", reported.Reason)
		require.Equal(s, "The node was low on resource: memory. Threshold quantity: 100Mi, available: 1Mi. "+
			"Container main was using 3Gi, request is 0, has larger consumption of memory.", reported.Message)
		require.Equal(s, 1, s.eventCounts("greedy")["Evicted"])
		require.Equal(s, map[string]string{"starved_resource": "memory", "offending_containers": "main", "offending_containers_usage": "3Gi"}, s.annotations("greedy", "Evicted"))
		require.Equal(s, 1, s.eventCounts("edge")["NodeHasInsufficientMemory"])
		require.Equal(s, "MemoryPressure", s.a.Status(s.Context()).Pressures[0].Condition)

		s.advance(10 * time.Second)
		require.Equal(s, []string{"critical main", "modest main"}, s.running())
		s.restart()
		s.send("file", pods...)
		require.Equal(s, []string{"critical main", "modest main"}, s.running(), "evicted pods stay suspended")
		require.Equal(s, "MemoryPressure", s.a.Status(s.Context()).Pressures[0].Condition)
		s.advance(10 * time.Second)
		require.Equal(s, []string{"critical main"}, s.running())
		s.advance(time.Minute)
		require.Equal(s, []string{"critical main"}, s.running(), "a critical pod is never evicted")

		g.setAvailable(eviction.Memory, gibi)
		s.advance(4*time.Minute + 30*time.Second)
		g.setAvailable(eviction.Memory, 1<<20) // pressure returns before the transition period ends
		s.advance(15 * time.Second)
		g.setAvailable(eviction.Memory, gibi)
		s.advance(4 * time.Minute)
		s.restart()
		s.send("file", pods...)
		require.Equal(s, []string{"critical main"}, s.running())
		s.advance(75 * time.Second)
		require.Equal(s, []string{"critical main", "important main"}, s.running())
		s.advance(10 * time.Second)
		require.Equal(s, []string{"critical main", "greedy main", "important main"}, s.running())
		s.advance(10 * time.Second)
		require.Len(s, s.running(), 4)
		require.Equal(s, 1, s.eventCounts("greedy")["Resumed"])
		require.Equal(s, 1, s.eventCounts("edge")["NodeHasSufficientMemory"])
		require.Empty(s, s.stopTimeouts("critical"))
		s.advance(10 * time.Minute)
		s.restart()
		s.send("file", pods...)
		s.advance(time.Minute)
		require.Len(s, s.running(), 4, "no eviction remains in effect")
	})
}

// New pods stay pending under pressure, and start when it clears.
func TestEvictionAdmission(t *testing.T) {
	withPressure(t, func(s *testAgent, g *fakeStats) {
		running := withMemoryRequest(newPod("running"), "1Gi")
		s.send("file", running)
		g.setAvailable(eviction.Memory, 1<<20)
		s.advance(11 * time.Second)
		g.setAvailable(eviction.Memory, gibi)
		s.send("file", running, newPod("late"), withMemoryRequest(newPod("burstable"), "1Mi"), withPriority(newPod("critical"), pod.CriticalPriority))
		require.Equal(s, []string{"burstable main", "critical main"}, s.running())
		late := s.getPod("late").Status
		require.Equal(s, "Evicted", late.Reason)
		require.Equal(s, "The node had condition: [MemoryPressure].", late.Message)
		s.advance(6 * time.Minute)
		require.Equal(s, []string{"burstable main", "critical main", "late main", "running main"}, s.running())
	})
}

// A soft threshold has a grace period, and also lets pods terminate gracefully.
func TestEvictionSoft(t *testing.T) {
	withPressure(t, func(s *testAgent, g *fakeStats) {
		s.reloadWith(func(c *config.Configuration) {
			c.EvictionSoft = map[string]string{"memory.available": "1Gi"}
			c.EvictionSoftGracePeriod = map[string]string{"memory.available": "30s"}
			c.EvictionMaxPodGracePeriod = 7
		})
		s.send("file", newPod("a"))
		g.setAvailable(eviction.Memory, gibi/2)
		s.advance(35 * time.Second)
		require.Equal(s, []string{"a main"}, s.running())
		s.advance(20 * time.Second)
		require.Empty(s, s.running())
		require.Equal(s, []int64{7}, s.stopTimeouts("a"))
	})
}

// An evicted pod with restartPolicy Never fails and is not resumed.
func TestEvictionWithRestartPolicyNever(t *testing.T) {
	withPressure(t, func(s *testAgent, g *fakeStats) {
		job := editedPod(newPod("job"), func(p *corev1.Pod) { p.Spec.RestartPolicy = corev1.RestartPolicyNever })
		s.send("file", job)
		g.setAvailable(eviction.PIDs, gibi)
		s.reloadWith(func(c *config.Configuration) { c.EvictionHard = map[string]string{"pid.available": "20%"} })
		s.advance(15 * time.Second)
		require.Equal(s, corev1.PodFailed, s.getPod("job").Status.Phase)
		require.Equal(s, "Evicted", s.getPod("job").Status.Reason)
		g.setAvailable(eviction.PIDs, 9*gibi)
		s.advance(10 * time.Minute)
		require.Equal(s, corev1.PodFailed, s.getPod("job").Status.Phase)
		require.Zero(s, s.eventCounts("job")["Resumed"])
		s.restart()
		s.send("file", job)
		s.advance(10 * time.Minute)
		require.Equal(s, corev1.PodFailed, s.getPod("job").Status.Phase)
	})
}

func withVolume(p *corev1.Pod, limit string) *corev1.Pod {
	v := corev1.Volume{Name: "scratch", EmptyDir: &corev1.EmptyDirVolumeSource{}}
	if limit != "" {
		v.EmptyDir.SizeLimit = new(resource.MustParse(limit))
	}
	p.Spec.Volumes = append(p.Spec.Volumes, v)
	p.Spec.Containers[0].VolumeMounts = append(p.Spec.Containers[0].VolumeMounts, corev1.VolumeMount{Name: "scratch", MountPath: "/scratch"})
	return p
}

// Under disk pressure, garbage is collected first, then a pod is evicted. Its emptyDirs are cleared only if that is not
// enough.
func TestEvictionDisk(t *testing.T) {
	withPressure(t, func(s *testAgent, g *fakeStats) {
		s.send("file", withVolume(newPod("a"), ""), newPod("b"))
		kept := s.writeToVolume("a")
		g.setUsage("a", eviction.Pod{Volumes: map[string]eviction.Usage{"scratch": {Bytes: gibi, Inodes: 1}}})
		polls := 0
		setDiskLow := func(low ...bool) { // the results of the next polls; the last one repeats
			g.mu.Lock()
			defer g.mu.Unlock()
			polls = 0
			g.readings = func() eviction.Readings {
				n := int64(5 * gibi)
				if low[min(polls, len(low)-1)] {
					n = 1
				}
				polls++
				return eviction.Readings{eviction.NodeFS: {Available: n, Capacity: 10 * gibi}}
			}
		}
		setDiskLow(true, false)
		s.advance(11 * time.Second)
		require.Equal(s, []string{"a main", "b main"}, s.running(), "garbage collection was enough")
		require.Zero(s, s.eventCounts("edge")["EvictionThresholdMet"])
		require.Empty(s, s.a.Status(s.Context()).Pressures)

		setDiskLow(true, true, true, false) // evicting the pod is enough
		s.advance(11 * time.Second)
		require.Equal(s, []string{"b main"}, s.running())
		require.Equal(s, 1, s.eventCounts("edge")["EvictionThresholdMet"])
		require.FileExists(s, kept)
		require.Empty(s, s.cri.Snapshot().Containers[1:], "the evicted pod's dead containers are removed")

		setDiskLow(true, true, true, false) // clearing its emptyDirs is enough
		s.advance(10 * time.Second)
		require.NoFileExists(s, kept)
		require.Equal(s, []string{"b main"}, s.running(), "no other pod was evicted")
		require.Equal(s, 1, s.eventCounts("a")["VolumesEmptied"])
		s.advance(6 * time.Minute)
		require.Equal(s, []string{"a main", "b main"}, s.running())
		require.Equal(s, int32(1), s.getPod("a").Status.ContainerStatuses[0].RestartCount, "the restart count survives the removal of the dead container")
	})
}

// All pods that exceed their own storage limits are evicted together. They return at once, and after a back-off if that repeats.
func TestEvictionLimits(t *testing.T) {
	needs.Long(t)
	withPressure(t, func(s *testAgent, g *fakeStats) {
		writes := newPod("writes")
		writes.Spec.Containers[0].Resources.Limits = corev1.ResourceList{corev1.ResourceEphemeralStorage: resource.MustParse("1Mi")}
		pods := []*corev1.Pod{withVolume(newPod("fills"), "1Mi"), writes, withVolume(withPriority(newPod("critical"), pod.CriticalPriority), "1Mi"), withVolume(newPod("within"), "1Mi")}
		s.send("file", pods...)
		full := map[string]eviction.Usage{"scratch": {Bytes: 2 << 20}}
		for name, m := range map[string]eviction.Pod{
			"fills": {Volumes: full}, "critical": {Volumes: full},
			"writes": {Containers: []eviction.Container{{Name: "main", RootFS: eviction.Usage{Bytes: 1 << 20}, Logs: eviction.Usage{Bytes: 1}}}},
		} {
			g.setUsage(name, m)
		}
		overLimitFile, kept := s.writeToVolume("fills"), s.writeToVolume("within")
		s.advance(15 * time.Second)
		require.Equal(s, 1, s.eventCounts("fills")["Evicted"])
		require.Equal(s, 1, s.eventCounts("writes")["Evicted"])
		require.Len(s, s.running(), 4)
		require.NoFileExists(s, overLimitFile)

		s.restart() // the count of evictions survives
		s.send("file", pods...)
		s.advance(15 * time.Second)
		require.Contains(s, s.getPod("fills").Status.Message, "back-off of 10s")
		for range 600 {
			s.advance(time.Second)
			if strings.Contains(s.getPod("fills").Status.Message, "5m0s") {
				break
			}
		}
		const backoff = " The pod was evicted before, and restarts after a back-off of 5m0s."
		s.advance(2 * time.Second)
		s.writeToVolume("fills")
		require.Equal(s, []string{"critical main", "within main"}, s.running())
		require.Equal(s, `Usage of EmptyDir volume "scratch" exceeds the limit "1Mi".`+backoff, s.getPod("fills").Status.Message)
		require.Equal(s, "Pod ephemeral local storage usage exceeds the total limit of containers 1Mi."+backoff, s.getPod("writes").Status.Message)
		require.Empty(s, s.a.Status(s.Context()).Pressures)
		require.FileExists(s, overLimitFile, "the data stays available for inspection")
		g.setUsage("fills", eviction.Pod{})
		g.setUsage("writes", eviction.Pod{})

		// A replacement pod does not inherit the old pod's eviction.
		pods[1] = editedPod(pods[1], func(p *corev1.Pod) { p.Spec.Containers[0].Env = []corev1.EnvVar{{Name: "A", Value: "b"}} })
		s.send("file", pods...)
		s.advance(2 * time.Second)
		require.Equal(s, []string{"critical main", "within main", "writes main"}, s.running())

		s.restart()
		s.send("file", pods...)
		s.advance(4 * time.Minute)
		require.FileExists(s, overLimitFile)
		emptied := s.eventCounts("fills")["VolumesEmptied"]
		s.advance(80 * time.Second)
		require.Equal(s, []string{"critical main", "fills main", "within main", "writes main"}, s.running())
		require.NoFileExists(s, overLimitFile)
		require.FileExists(s, kept)
		require.Equal(s, emptied+1, s.eventCounts("fills")["VolumesEmptied"])
	})
}

// A pod that resumed in its old sandbox would not run the init containers that fill its emptied volumes, and a pod that cannot
// restart would lose the reason why it ended.
func TestPodOverItsLimitWaitsForItsSandboxToStop(t *testing.T) {
	withPressure(t, func(s *testAgent, g *fakeStats) {
		job := editedPod(withVolume(newPod("job"), "1Mi"), func(p *corev1.Pod) { p.Spec.RestartPolicy = corev1.RestartPolicyNever })
		s.send("file", job, withVolume(newPod("web"), "1Mi"))
		s.cri.Inject(fakecri.Fault{RPC: "StopPodSandbox", Times: 6})
		for _, name := range []string{"job", "web"} {
			g.setUsage(name, eviction.Pod{Volumes: map[string]eviction.Usage{"scratch": {Bytes: gibi}}})
		}
		s.advance(12 * time.Second)
		require.Zero(s, s.eventCounts("web")["Resumed"])
		g.setUsage("web", eviction.Pod{})
		s.advance(2 * time.Minute)
		require.Equal(s, []string{"web main"}, s.running())
		require.Equal(s, "Evicted", s.getPod("job").Status.Reason)
		require.Zero(s, s.eventCounts("job")["Resumed"])
	})
}

// Deleting an evicted pod deletes its eviction record.
func TestDeletingEvictedPod(t *testing.T) {
	withPressure(t, func(s *testAgent, g *fakeStats) {
		s.send("file", newPod("a"))
		g.setAvailable(eviction.Memory, 1)
		s.advance(11 * time.Second)
		s.send("file")
		s.advance(2 * time.Second)
		require.Empty(s, s.a.Pods(s.Context()).Items)
		entries, err := s.a.store.LoadEntries(podmanager.ReasonEvicted)
		require.NoError(s, err)
		require.Empty(s, entries)
		g.setAvailable(eviction.Memory, gibi)
		s.advance(6 * time.Minute)
		s.send("file", newPod("a"))
		require.Equal(s, []string{"a main"}, s.running())
	})
}

// A volume measurement that never finishes does not block memory eviction.
func TestEvictionWhileMeasuring(t *testing.T) {
	withPressure(t, func(s *testAgent, g *fakeStats) {
		limit := resource.MustParse("1Gi")
		files := editedPod(newPod("files"), func(p *corev1.Pod) {
			p.Spec.Volumes = []corev1.Volume{{Name: "v", EmptyDir: &corev1.EmptyDirVolumeSource{SizeLimit: &limit}}}
		})
		g.setUsage("greedy", eviction.Pod{MemoryBytes: 3 * gibi})
		g.measureHangs.Store(true)
		s.send("file", files, newPod("greedy"))
		s.advance(time.Minute)
		require.Equal(s, []string{"files main", "greedy main"}, s.running())
		g.setAvailable(eviction.Memory, 1<<20)
		s.advance(4 * time.Second)
		require.Equal(s, []string{"files main"}, s.running())
	})
}

// TestEvictionReclaimsLogs: only the large log of an exited container is removed.
func TestEvictionReclaimsLogs(t *testing.T) {
	withPressure(t, func(s *testAgent, g *fakeStats) {
		s.send("file", newPod("a"), newPod("b"), newPod("c"))
		logs := map[string]string{}
		for name, size := range map[string]int{"a": 2 << 20, "b": 100, "c": 2 << 20} {
			logs[name] = filepath.Join(s.cfg.PodLogsDir, "shop_"+name+"_"+string(s.getPod(name).UID), "main", "0.log")
			require.NoError(s, os.MkdirAll(filepath.Dir(logs[name]), 0o700))
			require.NoError(s, os.WriteFile(logs[name], make([]byte, size), 0o600))
		}
		g.setAvailable(eviction.NodeFS, 1)
		s.advance(35 * time.Second) // c was running during the last reclaim
		require.Empty(s, s.running())
		require.Equal(s, []eviction.LowDisk{{Path: s.cfg.RootDirectory, FreeBytes: 1, EvictionBytes: gibi / 2}}, s.a.LowDisks())
		require.Contains(s, s.cause("Pressure"), "pods have been evicted; the disk of "+s.cfg.RootDirectory+" has only")
		require.NoFileExists(s, logs["a"])
		require.FileExists(s, logs["b"])
		require.FileExists(s, logs["c"])
	})
}
