package agent

import (
	"sync"

	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager"
)

// pathChecker answers the pod manager's questions about host paths. Each path has its own goroutine, which may hang for good.
type pathChecker struct {
	check    func(pod.RequiredPath) error
	answered chan struct{}

	mu      sync.Mutex
	running map[pod.RequiredPath]bool
	answers []podmanager.PathChecked
}

func newPathChecker(check func(pod.RequiredPath) error) *pathChecker {
	return &pathChecker{check: check, answered: make(chan struct{}, 1), running: map[pod.RequiredPath]bool{}}
}

// CheckPaths implements executor.Node.
func (c *pathChecker) CheckPaths(paths []pod.RequiredPath) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, path := range paths {
		if !c.running[path] {
			c.running[path] = true
			go c.answer(path)
		}
	}
}

func (c *pathChecker) answer(path pod.RequiredPath) {
	err := c.check(path)
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.running, path)
	c.answers = append(c.answers, podmanager.PathChecked{Path: path, Err: err})
	host.Notify(c.answered)
}

func (c *pathChecker) takeAnswers() (answers []podmanager.PathChecked) {
	c.mu.Lock()
	defer c.mu.Unlock()
	answers, c.answers = c.answers, nil
	return answers
}
