package workerdeps

import (
	"slices"

	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/node/logs/logfile"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/cache"
	"nodelet.dev/nodelet/runtime/convert"
)

// PodNamer decides under which name other programs see a pod. On a cluster node, a local pod has the name of its mirror
// pod. A sandbox cannot be renamed, so a pod that ran before the node joined keeps its name until its next sandbox.
type PodNamer struct {
	Node    string
	Cluster bool
	LogsDir string
	Pods    *cache.Cache
}

// mirrorName returns the name of a pod's next sandbox, or "" for the pod's own name.
func (n PodNamer) mirrorName(p *corev1.Pod) string {
	if !n.Cluster || pod.FromCluster(p) {
		return ""
	}
	name := pod.MirrorName(p.Name, n.Node)
	if len(convert.LogDir("", pod.WithName(p, name))) > unix.NAME_MAX {
		return "" // the pod could not start without its log directory
	}
	return name
}

// WithSandboxName returns a pod under the name of its ready sandbox, or else of its next one.
func (n PodNamer) WithSandboxName(p *corev1.Pod) *corev1.Pod {
	r, _ := n.Pods.Get(p.UID)
	if sandbox, _ := r.Observed.Newest(); sandbox.Ready {
		return pod.WithName(p, sandbox.MirrorName)
	}
	name := n.mirrorName(p)
	if name != "" && r.Observed.TakenAt.IsZero() {
		// Until a recovered pod is inspected, only its log directories show which names its sandboxes had.
		if dirs, _ := logfile.PodDirs(n.LogsDir, p.UID); slices.Equal(dirs, []string{convert.LogDir(n.LogsDir, p)}) {
			return p
		}
	}
	return pod.WithName(p, name)
}

// WithInContainerName returns a pod under the name that its own containers see.
func (n PodNamer) WithInContainerName(p *corev1.Pod) *corev1.Pod {
	return pod.WithDownwardAPIName(p, n.WithSandboxName(p).Name)
}
