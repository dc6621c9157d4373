package images

import (
	"context"
	"sync/atomic"

	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/images/pullprogress"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/cache"
	"nodelet.dev/nodelet/internal/telemetry/metrics"
	"nodelet.dev/nodelet/runtime"
)

// PullObserver follows the pulls that pods wait for.
type PullObserver interface {
	// BeginPull is called when an image is looked for. The calls for it get the context that it
	// returns; asking is called if a registry is asked, and end when the image is there or not.
	BeginPull(ctx context.Context, p *corev1.Pod, c *corev1.Container) (in context.Context, asking func(), end func(error))
}

// Manager pulls, prepulls and removes images. Its methods are safe for concurrent use.
type Manager struct {
	*Sources
	// Needed returns what the node needs. It must be set before Run.
	Needed func(context.Context) (objects.Needed, error)

	runtime  *runtime.Client
	pods     *cache.Cache
	observer PullObserver
	answered answeredPulls

	prepuller *prepuller
	collector *garbageCollector
	purges    chan chan<- error
	// updates are the images that are pulled before pods are brought to them.
	updates      atomic.Pointer[map[string]pod.ImageNeed]
	aheadChanged chan struct{} // one token: other images are to be pulled ahead
	pulled       chan struct{} // one token, see PulledAhead

	// PrepullsChanged is notified when the set of pre-pulled images or their state changes.
	PrepullsChanged host.Broadcast
}

// New returns a Manager. removeDead removes dead containers, as many as possible: their images
// can go then.
func New(
	s *Sources, client *runtime.Client, pods *cache.Cache, counts *metrics.Metrics, observer PullObserver,
	removeDead func(context.Context) error,
) *Manager {
	m := &Manager{
		Sources: s, runtime: client, pods: pods, observer: observer, answered: newAnsweredPulls(),
		purges: make(chan chan<- error), aheadChanged: make(chan struct{}, 1), pulled: make(chan struct{}, 1),
	}
	m.updates.Store(&map[string]pod.ImageNeed{})
	m.prepuller = m.newPrepuller()
	m.collector = m.newCollector(counts, removeDead)
	return m
}

// Run works until ctx ends.
func (m *Manager) Run(ctx context.Context) error {
	parts, ctx := errgroup.WithContext(ctx)
	if m.archives != nil {
		parts.Go(func() error { return m.archives.Run(ctx) })
	}
	parts.Go(func() error { return m.prepuller.Run(ctx) })
	parts.Go(func() error { return m.collector.Run(ctx) })
	parts.Go(func() error { m.settle(ctx); return nil })
	return parts.Wait()
}

// RunProgress follows pulls until ctx ends. Pods are told of theirs.
func (m *Manager) RunProgress(ctx context.Context) error { return m.progress.Run(ctx) }

// settle ends what an earlier agent began to pull. What it cannot find
// out is asked again by the next agent; until then the pods pull for themselves.
func (m *Manager) settle(ctx context.Context) {
	for _, image := range m.records.Leftover() {
		if ref, err := m.meaning(ctx, image); err == nil {
			m.NotPulled(ctx, image, ref)
		} else if ctx.Err() == nil {
			klog.InfoS("Cannot find out how a pull ended that an earlier agent began", "image", image, "err", err)
		}
	}
	if left := m.pins.leftover(); len(left) > 0 && m.runtime.Connect(ctx) == nil {
		for _, image := range left {
			m.pins.restore(ctx, image)
		}
	}
}

// meaning waits for the runtime and returns what a name means.
func (m *Manager) meaning(ctx context.Context, image string) (string, error) {
	if err := m.runtime.Connect(ctx); err != nil {
		return "", err
	}
	return m.runtime.ImageRef(ctx, image)
}

// pull pulls one image for a container of a pod, if that is needed.
func (m *Manager) pull(ctx context.Context, p *corev1.Pod, c *corev1.Container, pulling func()) (runtime.Image, error) {
	return m.pullWith(ctx, p, c, m.podAuths(p, c.Image), pulling)
}

func (m *Manager) pullWith(
	ctx context.Context, p *corev1.Pod, c *corev1.Container, auths []runtime.Auth, pulling func(),
) (runtime.Image, error) {
	ctx, asking, end := m.observer.BeginPull(ctx, p, c)
	left := func() {}
	image, err := m.runtime.PullImage(ctx, runtime.ImageRequest{
		Pod: p, Container: c, FallbackLocal: m.fallsBack(p), Auths: auths, Pulling: func() {
			asking()
			left = m.progress.Await(c.Image, func(kind pullprogress.Kind, message string) {
				eventType, reason := eventOf(kind)
				m.Events.Pod(p, c.Name, eventType, reason, message)
			})
			pulling()
		},
	})
	left()
	end(err)
	return image, err
}

// fallsBack reports whether a pod may start from the copy of an image that is on
// the machine when the registry cannot be asked: as its annotation says, else as
// the configuration does.
func (m *Manager) fallsBack(p *corev1.Pod) bool {
	switch apis.PullFallback(p) {
	case apis.PullFallbackLocal:
		return true
	case apis.PullFallbackNever:
		return false
	}
	return m.Config.Load().ImagePullFallback == config.PullFallbackLocal
}

// eventOf returns under what the progress of a pull is told: under the reason of the pull
// itself, as it is no other thing that happens.
func eventOf(kind pullprogress.Kind) (eventType, reason string) {
	if kind == pullprogress.Stalled {
		return corev1.EventTypeWarning, "PullStalled"
	}
	return corev1.EventTypeNormal, "Pulling"
}

// Waiting returns what is to be told to who waits for an image; nothing when that is unknown.
func (m *Manager) Waiting(image string) string { return m.progress.Waiting(image) }
