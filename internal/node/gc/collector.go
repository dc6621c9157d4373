package gc

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync"
)

// Period is the interval of container garbage collection.
const Period = time.Minute

// Runtime is the subset of the runtime client that the collector uses.
type Runtime interface {
	ListPods(ctx context.Context) (map[types.UID]pod.Observation, error)
	RemoveContainer(ctx context.Context, id string) error
	RemoveSandbox(ctx context.Context, id string) error
}

// Collector removes dead containers, sandboxes and their logs. It is stateless.
type Collector struct {
	Runtime Runtime
	// HasWorker reports whether a pod has a worker.
	HasWorker func(types.UID) bool
	// Reports returns the runtime pod statuses that the pod workers have cached. With it, Run lists the runtime only if
	// they show garbage.
	Reports func() []*podsync.Report
	// Completed reports whether a pod has completed, so that all its dead containers can be removed. If nil, the newest are
	// kept for debugging.
	Completed func(types.UID) bool
	// PodLogsDir holds the logs, LinksDir the links to them; empty for none.
	PodLogsDir string
	LinksDir   string
	// RemoveLog takes the log of a container's attempt out of its directory. If nil, the log is deleted.
	RemoveLog func(uid types.UID, container, dir string, attempt uint32) error
	// OnError receives the error of a failed collection.
	OnError func(error)
}

// Run collects periodically until ctx is done.
func (c *Collector) Run(ctx context.Context) error {
	ticker := time.NewTicker(Period)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-ticker.C:
		}
		if err := c.collectIfNeeded(ctx); err != nil && ctx.Err() == nil && pod.ClassOf(err) != pod.ClassUnavailable {
			c.OnError(err)
		}
	}
}

// collectIfNeeded collects garbage, but lists the runtime only if the cached pod statuses show containers or sandboxes
// to remove. The PLEG's relist keeps them current even if events are lost.
func (c *Collector) collectIfNeeded(ctx context.Context) error {
	if c.Reports == nil {
		return c.Collect(ctx)
	}
	pods := map[types.UID]pod.Observation{}
	for _, r := range c.Reports() {
		pods[r.Pod.UID] = r.Observed
	}
	if victims := Victims(pods, c.HasWorker, c.Completed); len(victims.Containers)+len(victims.Sandboxes) > 0 {
		return c.Collect(ctx)
	}
	return errors.Join(c.removeLogs(pods, nil), removeDeadLinks(c.LinksDir, c.PodLogsDir))
}

// Collect runs one collection, and continues after failures.
func (c *Collector) Collect(ctx context.Context) error {
	pods, err := c.Runtime.ListPods(ctx)
	if err != nil {
		return fmt.Errorf("cannot list pods: %w", err)
	}
	victims := Victims(pods, c.HasWorker, c.Completed)
	var failed []error
	removed := map[string]bool{}
	for _, id := range victims.Containers {
		err := c.Runtime.RemoveContainer(ctx, id)
		removed[id] = err == nil
		failed = append(failed, err)
	}
	for _, id := range victims.Sandboxes {
		failed = append(failed, c.Runtime.RemoveSandbox(ctx, id))
	}
	failed = append(failed, c.removeLogs(pods, removed))
	failed = append(failed, removeDeadLinks(c.LinksDir, c.PodLogsDir))
	return errors.Join(failed...)
}

// removeDeadLinks removes dangling symlinks that point into the log directory.
func removeDeadLinks(dir, logs string) error {
	if dir == "" {
		return nil
	}
	entries, err := os.ReadDir(dir)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("cannot list the log symlinks: %w", err)
	}
	var failed []error
	for _, e := range entries {
		path := filepath.Join(dir, e.Name())
		target, err := os.Readlink(path)
		if err != nil || !strings.HasPrefix(target, logs+string(filepath.Separator)) {
			continue
		}
		if _, err := os.Stat(path); errors.Is(err, os.ErrNotExist) {
			failed = append(failed, os.Remove(path))
		}
	}
	return errors.Join(failed...)
}
