// Package storage finds out where data cannot be kept: on a disk that has turned read-only, on a disk that is no longer mounted
// at the volume's path, or in an anonymous volume that hides a part of a claim. It changes no file.
package storage

import (
	"context"
	"maps"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/agent/problems"
	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync"
	"nodelet.dev/nodelet/runtime"
)

const (
	// runtimeTimeout limits the runtime calls of one check. The next check continues with the remaining containers.
	runtimeTimeout = 2 * time.Second
	// diskTimeout is how long one check waits for all disks.
	diskTimeout = time.Second
)

// Checker checks the node's disks and the durable volumes of its pods. CheckDisks belongs to one goroutine; the other methods are safe
// for concurrent use.
type Checker struct {
	// NodeDirs are the directories that the agent writes to, and ImagesDir returns the runtime's directory.
	NodeDirs   []string
	ImagesDir  func(ctx context.Context) (string, error)
	Pods       func() []*podsync.Report
	Mounts     func(ctx context.Context, containerID string) (runtime.ContainerMounts, error)
	IsReadOnly func(path string, survived *SurvivedErrors) bool
	// Devices returns the devices of a running container's mounts, by their paths in the container.
	Devices func(ctx context.Context, containerID string) (map[string]uint64, error)
	// VolumePath returns the path of a volume on the host, or "".
	VolumePath      func(p *corev1.Pod, volume string) string
	IsOnOtherDevice func(path string, device uint64) bool

	imagesDir    string
	survived     SurvivedErrors
	probes       host.Calls[string, bool]
	deviceProbes host.Calls[diskMount, bool]

	mu sync.Mutex // guards the following fields, whose values are replaced and never modified
	// containers has the inspected containers by ID.
	containers map[string]container
	// readOnly has the last answer for each host path.
	readOnly         map[string]bool
	readOnlyNodeDirs []string
	onFormerDisk     map[diskMount]bool
}

// container has the writable mounts of durable volumes in a container, and the anonymous volumes that hide parts of them.
type container struct {
	uid             types.UID
	isRunning       bool
	durable, hiding []problems.Mount
	disks           []diskMount
}

// Faults returns the result of the last checks.
func (c *Checker) Faults() problems.Storage {
	c.mu.Lock()
	containers, readOnly, nodeDirs, onFormerDisk := c.containers, c.readOnly, c.readOnlyNodeDirs, c.onFormerDisk
	c.mu.Unlock()
	out := problems.Storage{
		ReadOnlyDirs: nodeDirs, ReadOnly: map[types.UID][]problems.Mount{}, Hiding: map[types.UID][]problems.Mount{},
		OnFormerDisk: map[types.UID][]problems.Mount{},
	}
	for _, id := range slices.Sorted(maps.Keys(containers)) {
		one := containers[id]
		for _, m := range one.durable {
			if readOnly[m.HostPath] {
				out.ReadOnly[one.uid] = append(out.ReadOnly[one.uid], m)
			}
		}
		for _, m := range one.disks {
			if onFormerDisk[m] {
				out.OnFormerDisk[one.uid] = append(out.OnFormerDisk[one.uid], m.Mount)
			}
		}
		if len(one.hiding) > 0 {
			out.Hiding[one.uid] = append(out.Hiding[one.uid], one.hiding...)
		}
	}
	return out
}

// InspectContainers asks the runtime for the mounts of each new container that writes to a durable volume.
func (c *Checker) InspectContainers(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, runtimeTimeout)
	defer cancel()
	known, next := c.inspected(), map[string]container{}
	for _, r := range c.Pods() {
		for spec := range pod.Containers(&r.Pod.Spec) {
			if !slices.ContainsFunc(spec.VolumeMounts, func(m corev1.VolumeMount) bool { return isDurable(r.Pod, m) }) {
				continue
			}
			latest, exists := r.Observed.Latest(spec.Name)
			if !exists || latest.Kind == pod.KindEphemeral {
				continue
			}
			if one, found := known[latest.ID]; found && one.isRunning == (latest.State == pod.StateRunning) {
				next[latest.ID] = one
			} else if one, err := c.inspect(ctx, r.Pod, spec, latest); err == nil {
				next[latest.ID] = one
			} else {
				klog.V(2).InfoS("Cannot inspect the mounts of a container", "pod", klog.KObj(r.Pod), "container", spec.Name, "err", err)
			}
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.containers = next
}

func (c *Checker) inspect(ctx context.Context, p *corev1.Pod, spec *corev1.Container, instance pod.Container) (container, error) {
	mounts, err := c.Mounts(ctx, instance.ID)
	out := classify(p, spec, mounts)
	if err != nil || instance.State != pod.StateRunning {
		return out, err
	}
	devices, err := c.Devices(ctx, instance.ID)
	out.isRunning, out.disks = true, c.diskMounts(p, spec, devices)
	return out, err
}

func (c *Checker) inspected() map[string]container {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.containers
}

// isDurable reports whether a mount is writable, and its data is meant to outlast the pod.
func isDurable(p *corev1.Pod, m corev1.VolumeMount) bool {
	i := slices.IndexFunc(p.Spec.Volumes, func(v corev1.Volume) bool { return v.Name == m.Name })
	return !m.ReadOnly && i >= 0 && pod.DurableVolumeKind(&p.Spec.Volumes[i]) != ""
}

func classify(p *corev1.Pod, spec *corev1.Container, mounts runtime.ContainerMounts) container {
	out, byPath := container{uid: p.UID}, map[string]corev1.VolumeMount{}
	for _, m := range spec.VolumeMounts {
		at := path.Join("/", m.MountPath)
		byPath[at] = m
		if isDurable(p, m) {
			out.durable = append(out.durable, problems.Mount{Container: spec.Name, Volume: m.Name, Path: at, HostPath: mounts.Requested[at]})
		}
	}
	for _, at := range slices.Sorted(maps.Keys(mounts.Anonymous)) {
		innermost := at // the mount that would get the files without the anonymous volume
		for innermost != "/" && byPath[innermost].Name == "" {
			innermost = path.Dir(innermost)
		}
		if m := byPath[innermost]; isDurable(p, m) {
			out.hiding = append(out.hiding, problems.Mount{
				Container: spec.Name, Volume: m.Name, Path: at, HostPath: mounts.Anonymous[at],
				SubPath: path.Join(".", m.SubPath, strings.TrimPrefix(at, innermost)),
			})
		}
	}
	return out
}

// CheckDisks checks the node's directories and the volumes of the inspected containers. A path that hangs, as on an unreachable NFS
// server, keeps its last answer and delays only the first check.
func (c *Checker) CheckDisks(ctx context.Context) {
	nodeDirs := c.nodeDirs(ctx)
	calls := map[string]*host.Call[bool]{}
	start := func(hostPath string) {
		if calls[hostPath] == nil {
			calls[hostPath], _ = c.probes.Start(hostPath, func() bool { return c.IsReadOnly(hostPath, &c.survived) })
		}
	}
	for _, dir := range nodeDirs {
		start(dir)
	}
	for _, one := range c.inspected() {
		for _, m := range one.durable {
			start(m.HostPath)
		}
	}
	readOnly := map[string]bool{}
	for hostPath, call := range calls {
		answer, answered := call.Wait(ctx, call.Started.Add(diskTimeout))
		readOnly[hostPath] = answer || !answered && c.readOnly[hostPath] // no other goroutine replaces c.readOnly
	}
	nodeDirs = slices.DeleteFunc(nodeDirs, func(dir string) bool { return !readOnly[dir] })
	onFormerDisk := c.findFormerDisks(ctx)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.readOnly, c.readOnlyNodeDirs, c.onFormerDisk = readOnly, nodeDirs, onFormerDisk
}

func (c *Checker) nodeDirs(ctx context.Context) []string {
	if c.imagesDir == "" {
		ctx, cancel := context.WithTimeout(ctx, runtimeTimeout)
		defer cancel()
		var err error
		if c.imagesDir, err = c.ImagesDir(ctx); err != nil { // a runtime that does not answer is a problem of its own
			return slices.Clone(c.NodeDirs)
		}
	}
	return append(slices.Clone(c.NodeDirs), c.imagesDir)
}
