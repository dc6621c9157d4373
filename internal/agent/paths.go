package agent

import (
	"context"
	"sync"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/pod/prereq"
	"nodelet.dev/nodelet/internal/podmanager"
)

// pathChecker answers the pod manager's questions about host paths. Each path has its own goroutine, which may hang for good.
type pathChecker struct {
	check    func(prereq.RequiredPath) error
	calls    host.Calls[prereq.RequiredPath, error]
	answered chan struct{}

	mu      sync.Mutex
	answers []podmanager.PathChecked
}

func newPathChecker(check func(prereq.RequiredPath) error) *pathChecker {
	c := &pathChecker{check: check, answered: make(chan struct{}, 1)}
	c.calls.Returned = c.addAnswer
	return c
}

// CheckPaths implements executor.Node.
func (c *pathChecker) CheckPaths(paths []prereq.RequiredPath) {
	for _, path := range paths {
		c.calls.Start(path, func() error { return c.check(path) })
	}
}

func (c *pathChecker) addAnswer(path prereq.RequiredPath, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.answers = append(c.answers, podmanager.PathChecked{Path: path, Err: err})
	host.Notify(c.answered)
}

func (c *pathChecker) takeAnswers() (answers []podmanager.PathChecked) {
	c.mu.Lock()
	defer c.mu.Unlock()
	answers, c.answers = c.answers, nil
	return answers
}

// recordHostPaths protects the stored pods from a late disk at the next boot, even if none of their containers restarts before it.
func (a *Agent) recordHostPaths(ctx context.Context) error {
	pods := make([]*corev1.Pod, 0, len(a.storedPods))
	for _, stored := range a.storedPods {
		pods = append(pods, stored.Pod)
	}
	a.components.Volumes.RecordPaths(ctx, pods)
	return nil
}
