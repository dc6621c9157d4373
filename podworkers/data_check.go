package podworkers

import (
	"context"
	"errors"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/pod"
)

// DataChecker finds out what the containers of a failed release may have changed.
type DataChecker interface {
	// CountConnections reads the TCP counters of a sandbox.
	CountConnections(ctx context.Context, sandboxID string) (Connections, error)
	// ListVolumes hashes the top directories of a container's lasting volumes.
	ListVolumes(ctx context.Context, p *corev1.Pod, container string) (hashes string)
	// FindChange searches the volumes of a container for a change at or after the given time. It returns when ctx is done.
	FindChange(ctx context.Context, p *corev1.Pod, container string, since time.Time, listing Listing) DataChange
}

// checkData queues a check in the background, because a large volume takes long and a disk may hang.
func (s *podSync) checkData(a Action) {
	check := &task{Action: a}
	check.run = func(ctx context.Context) error {
		baseline := s.podState.Container(a.Container).Baseline
		check.change = s.config.DataChecker.FindChange(ctx, s.pod, a.Container, baseline.EarliestFileTime(s.config.Now()), baseline.Listing)
		check.connections = s.countConnections(ctx, a)
		if err := ctx.Err(); err != nil {
			return pod.Errorf(pod.ClassCancelled, "", "%w", err)
		}
		return nil
	}
	s.background = append(s.background, check)
}

// countConnections reads the counters that an action asks for. It returns nil if the action asks for none, or if they cannot be read.
func (s *podSync) countConnections(ctx context.Context, a Action) *Connections {
	if a.CountIn == "" {
		return nil
	}
	counters, err := s.config.DataChecker.CountConnections(ctx, a.CountIn)
	if err != nil {
		klog.V(1).InfoS("Cannot count the connections of a pod", "pod", klog.KObj(s.pod), "err", err)
		return nil
	}
	return &counters
}

// noDataChecker is the default of [Config.DataChecker]. It rules out no change.
type noDataChecker struct{}

func (noDataChecker) CountConnections(context.Context, string) (Connections, error) {
	return Connections{}, errors.ErrUnsupported
}

func (noDataChecker) ListVolumes(context.Context, *corev1.Pod, string) string { return "" }

func (noDataChecker) FindChange(context.Context, *corev1.Pod, string, time.Time, Listing) DataChange {
	return DataChange{Kind: pod.HiddenByMissingBaseline}
}
