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
	// diskFreshFor is how long a pod's disk usage is cached, since measuring walks all its files.
	diskFreshFor = time.Minute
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
	if err := p.take(ctx); err != nil {
		return nil, err
	}
	defer p.give()
	used, err := p.usage(ctx, pods)
	if used == nil {
		return nil, err
	}
	p.measureDisks(ctx, pods)
	out := *used
	at := metav1.Now()
	readings := p.Gauge.Readings(ctx)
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
		of := &out.Pods[i]
		of.Containers = slices.Clone(of.Containers)
		if disk, known := p.disks[types.UID(of.PodRef.UID)]; known {
			addDisk(of, disk, nodeFS, imageFS)
		}
		of.VolumeStats = append(of.VolumeStats, claims[types.UID(of.PodRef.UID)]...)
	}
	return &out, err
}

// fileSystem returns a file system's statistics, if it could be measured.
func fileSystem(r eviction.Readings, bytes, inodes eviction.Signal, at metav1.Time) statsapi.FsStats {
	out := statsapi.FsStats{Time: at}
	if of, known := r[bytes]; known {
		out.AvailableBytes, out.CapacityBytes, out.UsedBytes = size(of.Available), size(of.Capacity), size(of.Capacity-of.Available)
	}
	if of, known := r[inodes]; known {
		out.InodesFree, out.Inodes, out.InodesUsed = size(of.Available), size(of.Capacity), size(of.Capacity-of.Available)
	}
	return out
}

// measureDisks refreshes stale disk usage. After a timeout, the partial count serves as a lower bound.
func (p *Provider) measureDisks(ctx context.Context, pods []corev1.Pod) {
	known := map[types.UID]bool{}
	var due []*corev1.Pod
	for i := range pods {
		known[pods[i].UID] = true
		if time.Since(p.disks[pods[i].UID].at) > diskFreshFor {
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
	for _, m := range p.Gauge.Measure(ctx, due, eviction.NodeFS) {
		p.disks[m.Pod.UID] = diskUsage{time.Now(), m}
	}
}

// addDisk adds a pod's disk usage. Writable layers are on imagefs.
func addDisk(to *statsapi.PodStats, disk diskUsage, nodeFS, imageFS statsapi.FsStats) {
	at := metav1.NewTime(disk.at)
	on := func(fs statsapi.FsStats, u eviction.Usage) *statsapi.FsStats {
		fs.Time, fs.UsedBytes, fs.InodesUsed = at, size(u.Bytes), size(u.Inodes)
		return &fs
	}
	all := disk.Files
	count := func(u eviction.Usage) { all.Bytes, all.Inodes = all.Bytes+u.Bytes, all.Inodes+u.Inodes }
	for _, c := range disk.Containers {
		count(c.RootFS)
		count(c.Logs)
		i := slices.IndexFunc(to.Containers, func(s statsapi.ContainerStats) bool { return s.Name == c.Name })
		if i >= 0 {
			to.Containers[i].Rootfs, to.Containers[i].Logs = on(imageFS, c.RootFS), on(nodeFS, c.Logs)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(disk.Volumes)) {
		count(disk.Volumes[name])
		to.VolumeStats = append(to.VolumeStats, statsapi.VolumeStats{Name: name, FsStats: *on(nodeFS, disk.Volumes[name])})
	}
	to.EphemeralStorage = on(nodeFS, all)
}
