package images

import (
	"context"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync"
	"nodelet.dev/nodelet/runtime"
)

const (
	// refusalRetryPeriod equals the longest back-off of a pod that waits for its image.
	refusalRetryPeriod = 5 * time.Minute
	// maxRefusalMessage bounds the stored text of a registry, in characters.
	maxRefusalMessage = 2000
)

// Refusal says that a registry refuses an image, so that a workload or a bare pod starts from the image that it last ran.
type Refusal struct {
	Owner apps.Key
	// Pod is the owner's newest pod. It must not be modified.
	Pod       *corev1.Pod
	Container string
	// Image is the name in the spec of the container or of its image volume.
	Image string
	// Class is pod.ClassUnauthorized, pod.ClassNotFound, or pod.ClassInvalid for an address that containerd does not follow.
	Class pod.Class
	// Message is the error of the pull, with the registry's text.
	Message string
}

// Refusals returns one Refusal for each owner and image. It does no I/O. A refusal survives a restart of the agent. It ends when
// a pull for the owner succeeds, when the owner's newest pod no longer pulls the image at each start, or when no pod is left.
func (m *Manager) Refusals() (refusals []Refusal) {
	if !m.lastRuns.hasRefusal() {
		return nil
	}
	listed := map[string]bool{}
	for _, p := range m.newestPods() {
		for c := range pod.Containers(&p.Spec) {
			for _, image := range m.alwaysPulled(p, c) {
				if r := m.lastRuns.get(p, image); r.isRefused() && !listed[r.key()] {
					listed[r.key()] = true
					refusals = append(refusals, Refusal{
						Owner: objects.OwnerOf(p), Pod: p, Container: c.Name, Image: image, Class: r.RefusalClass, Message: r.RefusalMessage,
					})
				}
			}
		}
	}
	return refusals
}

// newestPods returns the newest pod of each owner. Older pods, such as a CronJob's finished runs, may have outdated pull secrets.
func (m *Manager) newestPods() (pods []*corev1.Pod) {
	reports, seen := m.pods.Started(), map[apps.Key]bool{}
	slices.SortFunc(reports, func(a, b *podsync.Report) int { return compareAge(a.Pod, b.Pod) })
	for _, r := range reports {
		if owner := objects.OwnerOf(r.Pod); !seen[owner] {
			seen[owner], pods = true, append(pods, r.Pod)
		}
	}
	return pods
}

// isRefusal reports whether a registry has refused an image. A bad signature does not count.
func isRefusal(err error) bool {
	return pod.ReasonOf(err, "") == runtime.ReasonPull && pod.IsPullRefusal(err)
}

// fallBackToLastRun answers a refused pull with the image that the pod or its workload last ran, or else returns the refusal.
// It does not use the local tag, which another pod may have moved to a build that this pod was never allowed to pull.
func (m *Manager) fallBackToLastRun(ctx context.Context, r runtime.ImageRequest, refusal error) (runtime.Image, error) {
	if !hasFallback(r) || m.Config.Load().JoinsCluster() {
		return runtime.Image{}, refusal
	}
	report, _ := m.pods.Get(r.Pod.UID)
	ref := m.presentID(ctx, lastRefOf(report.Record.Container(r.Container.Name), r.Container.Image))
	if ref == "" {
		ref = m.lastRunOfOwner(ctx, r.Pod, r.Container.Image, r.Auths)
	}
	if ref == "" {
		return runtime.Image{}, refusal
	}
	m.lastRuns.update(r.Pod, r.Container.Image, func(run *lastRun) {
		run.Ref, run.RefusalClass, run.RefusalMessage = ref, pod.ClassOf(refusal), fmt.Sprintf("%.*s", maxRefusalMessage, refusal)
	})
	return runtime.Image{Ref: ref, Present: true, Instead: refusal}, nil
}

// lastRunOfOwner returns the ID of the image that a pod's owner last ran, or "". Any manifest can reuse the owner's name, so the
// pod must also have the Secret that pulled the image, however outdated its token is (INV-18).
func (m *Manager) lastRunOfOwner(ctx context.Context, p *corev1.Pod, image string, auths []runtime.Auth) string {
	if id := m.presentID(ctx, m.lastRuns.get(p, image).Ref); id != "" && m.MayUse(ctx, image, id, auths) {
		return id
	}
	return ""
}

// presentID returns the ID of an image, or "" unless it is on the node.
func (m *Manager) presentID(ctx context.Context, ref string) string {
	if ref == "" {
		return ""
	}
	id, _ := m.runtime.ImageRef(ctx, ref) // the refusal is the root cause, and the pod tries again
	return id
}

// isRefused reports whether a container still pulls an image that the registry refuses.
func (m *Manager) isRefused(p *corev1.Pod, container, image string) bool {
	c, _ := pod.Find(&p.Spec, container)
	return c != nil && slices.Contains(m.alwaysPulled(p, c), image) && m.lastRuns.get(p, image).isRefused()
}

func (m *Manager) endRefusal(p *corev1.Pod, image string) {
	m.lastRuns.update(p, image, func(r *lastRun) { r.RefusalClass, r.RefusalMessage = pod.ClassNone, "" })
}

// maintainLastRuns prunes the entries and repeats the refused pulls until ctx is done. A running container pulls nothing, so its
// refusal would otherwise outlast a renewed token.
func (m *Manager) maintainLastRuns(ctx context.Context) {
	for host.Sleep(ctx, refusalRetryPeriod) {
		if m.lastRuns.isEmpty() {
			continue
		}
		if inUse, err := m.Needed(ctx); err == nil && inUse.ImagesComplete() {
			m.lastRuns.prune(inUse)
		}
		for _, r := range m.Refusals() {
			c := &corev1.Container{Name: r.Container, Image: r.Image, ImagePullPolicy: corev1.PullAlways}
			c.ImagePullPolicy = m.pullPolicy(r.Pod, c)
			request := runtime.ImageRequest{Pod: r.Pod, Container: c, Auths: m.podAuths(r.Pod, r.Image)}
			if _, err := m.runtime.PullImage(ctx, request); err == nil {
				m.endRefusal(r.Pod, r.Image)
			}
		}
	}
}
