package stats

import (
	"context"
	"sync/atomic"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/klog/v2"
	statsapi "k8s.io/kubelet/pkg/apis/stats/v1alpha1"

	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/node"
	"nodelet.dev/nodelet/internal/node/cgroups"
	"nodelet.dev/nodelet/internal/node/eviction"
	"nodelet.dev/nodelet/internal/node/logs/logfile"
	"nodelet.dev/nodelet/internal/node/volumes"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/runtime"
)

// Machine measures the resource usage of this machine and its pods. It is safe for concurrent use.
type Machine struct {
	Root, LogsDir string
	MemoryBytes   int64
	Runtime       *runtime.Client
	Cgroups       *cgroups.Manager
	Volumes       *volumes.Manager

	cachedImagesDir atomic.Pointer[string] // the image directory, nil until the runtime reports it
}

// imagesDirTimeout limits the query for the image directory.
const imagesDirTimeout = 5 * time.Second

// imagesDir returns the runtime's image directory, or "" while it is unknown.
func (m *Machine) imagesDir(ctx context.Context) string {
	if dir := m.cachedImagesDir.Load(); dir != nil && *dir != "" {
		return *dir
	}
	ctx, cancel := context.WithTimeout(ctx, imagesDirTimeout)
	defer cancel()
	dir, err := m.Runtime.ImageFilesystem(ctx)
	if err != nil {
		klog.V(2).InfoS("Cannot measure the file system of the images", "err", err)
		return ""
	}
	m.cachedImagesDir.Store(&dir)
	return dir
}

// readingSet accumulates readings and omits failed measurements.
type readingSet eviction.Readings

func (r readingSet) add(s eviction.Signal, l node.Availability, err error) {
	if err != nil {
		klog.V(2).InfoS("Cannot measure the node", "signal", s, "err", err)
		return
	}
	r[s] = eviction.Reading(l)
}

// Memory returns the available memory of the node and, if they have a limit, of all pods together.
func (m *Machine) Memory(ctx context.Context) eviction.Readings {
	r := readingSet{}
	memory, err := node.MemoryAvailability(m.MemoryBytes)
	r.add(eviction.Memory, memory, err)
	if all, known, err := m.Cgroups.UsageOfAll(ctx); err != nil || (known && all.LimitBytes > 0) {
		r.add(eviction.AllocatableMemory, node.Availability{Available: max(0, all.LimitBytes-all.WorkingSetBytes), Capacity: all.LimitBytes},
			err)
	}
	return eviction.Readings(r)
}

// Readings measures all eviction signals.
func (m *Machine) Readings(ctx context.Context) eviction.Readings {
	out := readingSet(m.Memory(ctx))
	processes, err := node.PIDAvailability()
	out.add(eviction.PIDs, processes, err)
	disk := func(dir string, bytes, inodes eviction.Signal) {
		if dir == "" {
			return
		}
		fs, err := host.FileSystemOf(dir)
		if err != nil || fs.Total > 0 {
			out.add(bytes, node.Availability{Available: int64(fs.Free), Capacity: int64(fs.Total)}, err)
		}
		if err == nil && fs.Inodes > 0 { // some file systems do not count them
			out.add(inodes, node.Availability{Available: int64(fs.InodesFree), Capacity: int64(fs.Inodes)}, nil)
		}
	}
	disk(m.Root, eviction.NodeFS, eviction.NodeFSInodes)
	disk(m.imagesDir(ctx), eviction.ImageFS, eviction.ImageFSInodes)
	return eviction.Readings(out)
}

// HasSeparateImageFS reports whether the images and the root directory are on different file systems.
func (m *Machine) HasSeparateImageFS(ctx context.Context) bool {
	dir := m.imagesDir(ctx)
	if dir == "" {
		return false
	}
	same, err := host.SameFileSystem(m.Root, dir)
	return err == nil && !same
}

// Measure returns each pod's usage of the resource behind a signal. An empty signal measures for ephemeral storage limits.
func (m *Machine) Measure(ctx context.Context, pods []*corev1.Pod, s eviction.Signal) []eviction.Pod {
	var all map[types.UID][]runtime.ContainerUsage
	if s != "" && s != eviction.PIDs {
		all = m.containers(ctx, pods)
	}
	var logDirs map[types.UID][]string
	onDisk := s == "" || s.IsDiskPressure()
	if onDisk {
		var err error
		if logDirs, err = logfile.ListPodDirs(m.LogsDir); err != nil {
			klog.V(2).InfoS("Cannot measure the logs of pods", "err", err)
		}
	}
	out := make([]eviction.Pod, 0, len(pods))
	for _, p := range pods {
		if ctx.Err() != nil {
			break
		}
		measured := eviction.Pod{Pod: p}
		used := all[p.UID]
		if s == "" && eviction.HasContainerStorageLimit(p) {
			used = m.containers(ctx, []*corev1.Pod{p})[p.UID] // cheaper than querying all pods
		}
		for _, c := range used {
			measured.MemoryBytes += c.MemoryBytes
			measured.Containers = append(measured.Containers, eviction.Container{
				Name: c.Name, MemoryBytes: c.MemoryBytes, RootFS: eviction.Usage{Bytes: c.WrittenBytes, Inodes: c.WrittenInodes},
			})
		}
		if onDisk {
			addLogs(&measured, logDirs[p.UID], used)
			m.addVolumes(ctx, &measured)
		} else if group, known, err := m.Cgroups.UsageOfPod(ctx, p); err != nil {
			klog.V(2).InfoS("Cannot measure a pod", "pod", klog.KObj(p), "err", err)
		} else if known {
			measured.MemoryBytes, measured.Processes = group.WorkingSetBytes, group.Processes
		}
		out = append(out, measured)
	}
	return out
}

// PodMemory returns only the working set of each pod that has a cgroup. That is much quicker than asking each shim.
func (m *Machine) PodMemory(ctx context.Context, pods []corev1.Pod) *statsapi.Summary {
	out := &statsapi.Summary{}
	for i := range pods {
		if bytes, found, _ := m.Cgroups.MemoryOfContainers(ctx, &pods[i]); found { // after an error, the pod's memory is unknown
			ref := statsapi.PodReference{Name: pods[i].Name, Namespace: pods[i].Namespace, UID: string(pods[i].UID)}
			out.Pods = append(out.Pods, statsapi.PodStats{PodRef: ref, Memory: &statsapi.MemoryStats{WorkingSetBytes: &bytes}})
		}
	}
	return out
}

func (m *Machine) containers(ctx context.Context, pods []*corev1.Pod) map[types.UID][]runtime.ContainerUsage {
	uids := make([]types.UID, len(pods))
	for i, p := range pods {
		uids[i] = p.UID
	}
	used, err := m.Runtime.Usage(ctx, uids)
	if err != nil {
		klog.InfoS("Cannot measure all containers", "pods", klog.KObjSlice(pods), "err", err)
	}
	return used
}

// addLogs measures the logs of running containers. Logs from before a restart are kept for users and not charged to the
// pod.
func addLogs(m *eviction.Pod, dirs []string, used []runtime.ContainerUsage) {
	logs, err := logfile.Find(dirs)
	if err != nil {
		klog.V(2).InfoS("Cannot list the logs of a pod", "pod", klog.KObj(m.Pod), "err", err)
	}
	for i, c := range used {
		dir, found := logs[c.Name][c.Attempt]
		if !found {
			continue
		}
		bytes, files, err := logfile.Usage(dir, c.Attempt)
		if err != nil {
			klog.V(2).InfoS("Cannot measure a log", "pod", klog.KObj(m.Pod), "container", c.Name, "err", err)
		}
		m.Containers[i].Logs = eviction.Usage{Bytes: bytes, Inodes: files}
	}
}

// volumesTimeout limits the measurement of one pod's volumes. After a timeout, the partial count serves as a lower bound.
const volumesTimeout = time.Minute

func (m *Machine) addVolumes(ctx context.Context, measured *eviction.Pod) {
	ctx, cancel := context.WithTimeout(ctx, volumesTimeout)
	defer cancel()
	podFiles, err := m.Volumes.UsageExcludingVolumes(ctx, measured.Pod.UID)
	if err != nil {
		klog.V(2).InfoS("Cannot measure the directory of a pod", "pod", klog.KObj(measured.Pod), "err", err)
	}
	measured.Files, measured.Volumes = eviction.Usage(podFiles), map[string]eviction.Usage{}
	for i := range measured.Pod.Spec.Volumes {
		v := &measured.Pod.Spec.Volumes[i]
		if !pod.OnDisk(v) {
			continue
		}
		u, err := m.Volumes.Usage(ctx, measured.Pod, v.Name)
		if err != nil {
			klog.V(2).InfoS("Cannot measure a volume", "pod", klog.KObj(measured.Pod), "volume", v.Name, "err", err)
		}
		measured.Volumes[v.Name] = eviction.Usage(u)
	}
}
