package stats

import (
	"context"
	"maps"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	statsapi "k8s.io/kubelet/pkg/apis/stats/v1alpha1"

	"nodelet.dev/nodelet/internal/node/eviction"
)

const (
	// diskCacheTTL is how long a pod's disk usage is cached, since measuring walks all its files.
	diskCacheTTL = time.Minute
	// diskTimeout limits the walks of one request. Skipped pods go first in the next.
	diskTimeout = 5 * time.Second
)

// diskUsage is a cached measurement of one pod.
type diskUsage struct {
	at time.Time
	eviction.Pod
}

// Summary is Usage, with file systems, logs and volumes.
func (p *Provider) Summary(ctx context.Context, pods []corev1.Pod) (*statsapi.Summary, error) {
	if err := p.lock(ctx); err != nil {
		return nil, err
	}
	defer p.unlock()
	used, err := p.usage(ctx, pods)
	if used == nil {
		return nil, err
	}
	p.measureDisks(ctx, pods)
	out := *used
	at := metav1.Now()
	readings := p.UsageSource.Readings(ctx)
	nodeFS := fileSystem(readings, eviction.NodeFS, eviction.NodeFSInodes, at)
	imageFS := fileSystem(readings, eviction.ImageFS, eviction.ImageFSInodes, at)
	out.Node.Fs, out.Node.Runtime = &nodeFS, &statsapi.RuntimeStats{ImageFs: &imageFS, ContainerFs: &imageFS}
	if processes, known := readings[eviction.PIDs]; known {
		out.Node.Rlimit = &statsapi.RlimitStats{
			Time: at, MaxPID: &processes.Capacity, NumOfRunningProcesses: new(processes.Capacity - processes.Available),
		}
	}
	claims := p.clusterVolumes(ctx, pods)
	out.Pods = slices.Clone(used.Pods)
	for i := range out.Pods {
		podStats := &out.Pods[i]
		podStats.Containers = slices.Clone(podStats.Containers)
		if disk, known := p.disks[types.UID(podStats.PodRef.UID)]; known {
			addDisk(podStats, disk, nodeFS, imageFS)
		}
		podStats.VolumeStats = append(podStats.VolumeStats, claims[types.UID(podStats.PodRef.UID)]...)
	}
	return &out, err
}

// fileSystem returns a file system's statistics, if it could be measured.
func fileSystem(r eviction.Readings, bytes, inodes eviction.Signal, at metav1.Time) statsapi.FsStats {
	out := statsapi.FsStats{Time: at}
	if reading, known := r[bytes]; known {
		out.AvailableBytes, out.CapacityBytes = uint64Ptr(reading.Available), uint64Ptr(reading.Capacity)
		out.UsedBytes = uint64Ptr(reading.Capacity - reading.Available)
	}
	if reading, known := r[inodes]; known {
		out.InodesFree, out.Inodes = uint64Ptr(reading.Available), uint64Ptr(reading.Capacity)
		out.InodesUsed = uint64Ptr(reading.Capacity - reading.Available)
	}
	return out
}

// measureDisks refreshes stale disk usage. After a timeout, the partial count serves as a lower bound.
func (p *Provider) measureDisks(ctx context.Context, pods []corev1.Pod) {
	known := map[types.UID]bool{}
	var due []*corev1.Pod
	for i := range pods {
		known[pods[i].UID] = true
		if time.Since(p.disks[pods[i].UID].at) > diskCacheTTL {
			due = append(due, &pods[i])
		}
	}
	maps.DeleteFunc(p.disks, func(uid types.UID, _ diskUsage) bool { return !known[uid] })
	if len(due) == 0 {
		return
	}
	slices.SortStableFunc(due, func(a, b *corev1.Pod) int { return p.disks[a.UID].at.Compare(p.disks[b.UID].at) })
	ctx, cancel := context.WithTimeout(ctx, diskTimeout)
	defer cancel()
	for _, m := range p.UsageSource.Measure(ctx, due, eviction.NodeFS) {
		p.disks[m.Pod.UID] = diskUsage{time.Now(), m}
	}
}

// addDisk adds a pod's disk usage. Writable layers are on imagefs.
func addDisk(out *statsapi.PodStats, disk diskUsage, nodeFS, imageFS statsapi.FsStats) {
	at := metav1.NewTime(disk.at)
	withUsage := func(fs statsapi.FsStats, u eviction.Usage) *statsapi.FsStats {
		fs.Time, fs.UsedBytes, fs.InodesUsed = at, uint64Ptr(u.Bytes), uint64Ptr(u.Inodes)
		return &fs
	}
	total := disk.Files
	count := func(u eviction.Usage) { total.Bytes, total.Inodes = total.Bytes+u.Bytes, total.Inodes+u.Inodes }
	for _, c := range disk.Containers {
		count(c.RootFS)
		count(c.Logs)
		i := slices.IndexFunc(out.Containers, func(s statsapi.ContainerStats) bool { return s.Name == c.Name })
		if i >= 0 {
			out.Containers[i].Rootfs, out.Containers[i].Logs = withUsage(imageFS, c.RootFS), withUsage(nodeFS, c.Logs)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(disk.Volumes)) {
		count(disk.Volumes[name])
		out.VolumeStats = append(out.VolumeStats, statsapi.VolumeStats{Name: name, FsStats: *withUsage(nodeFS, disk.Volumes[name])})
	}
	out.EphemeralStorage = withUsage(nodeFS, total)
}
