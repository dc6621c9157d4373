package kubeapi

import (
	"fmt"
	"sync"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/server/kubeapi/access"
)

const (
	// Limits on concurrent requests. Administrators, view credentials and pods each have their own, so that none can
	// lock out another. Streams are logs, exec, attach and port forwarding.
	maxReads, maxWatches, maxStreams = 64, 256, 256
	// Per-pod limits.
	maxPodReads, maxPodWatches, maxPodStreams = 16, 64, 16
)

// limiter bounds the concurrent requests of one type.
type limiter struct {
	perClass, perPod int

	mu     sync.Mutex
	active map[client]int
}

// client is a class of users, or one pod.
type client struct {
	view, pods bool
	pod        types.UID
}

func newLimiter(perClass, perPod int) *limiter {
	return &limiter{perClass: perClass, perPod: perPod, active: map[client]int{}}
}

func (l *limiter) run(user access.User, serve func() error) error {
	if user.Pod == "" {
		return l.within(client{view: user.View}, l.perClass, serve)
	}
	return l.within(client{pod: user.Pod}, l.perPod, func() error { return l.within(client{pods: true}, l.perClass, serve) })
}

func (l *limiter) within(c client, limit int, serve func() error) error {
	defer l.add(c, -1)
	if l.add(c, 1) > limit {
		return apierrors.NewTooManyRequests(fmt.Sprintf("nodelet serves at most %d such requests at a time", limit), 1)
	}
	return serve()
}

func (l *limiter) add(c client, delta int) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.active[c] += delta; l.active[c] == 0 {
		delete(l.active, c)
	}
	return l.active[c]
}
