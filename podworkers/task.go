package podworkers

import (
	"context"
	"errors"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/plan"
	"nodelet.dev/nodelet/runtime"
)

// podSync is one call of SyncPod: a snapshot of the worker that other goroutines may read, and the queued actions.
type podSync struct {
	config   *Config
	pod      *corev1.Pod
	specHash string
	status   PodStatus
	podState Record

	// The parallel and sequential tasks together form the batch. A failed task does not block the other tasks.
	parallel, sequential []*task
	background           []*task
}

func (w *podWorker) newPodSync() *podSync {
	return &podSync{config: w.config, pod: w.pod, specHash: w.specHash, status: w.cache.status, podState: w.podState}
}

// task is a queued action.
type task struct {
	Action
	run func(ctx context.Context) error

	// The results besides the error.
	image       runtime.Image
	connections *pod.Connections
	change      pod.DataChange
	hashes      string
}

func (t *task) result(err error) ActionResult {
	return ActionResult{Action: t.Action, Err: err, Image: t.image.Ref, Connections: t.connections, Change: t.change, Hashes: t.hashes}
}

type actionFunc func(ctx context.Context, a Action) error

// inParallel adds an action to the batch.
func (s *podSync) inParallel(a Action, f actionFunc) {
	s.parallel = append(s.parallel, s.newTask(a, f))
}

// inSequence adds an action to the batch. The action runs after the sequential actions that were added before it.
func (s *podSync) inSequence(a Action, f actionFunc) {
	s.sequential = append(s.sequential, s.newTask(a, f))
}

// inBackground queues a slow action. The action keeps running as long as every later sync queues it again. The first sync
// that omits the action cancels it.
func (s *podSync) inBackground(a Action, f actionFunc) {
	s.background = append(s.background, s.newTask(a, f))
}

func (s *podSync) newTask(a Action, f actionFunc) *task {
	t := &task{Action: a}
	t.run = func(ctx context.Context) error {
		klog.V(4).InfoS("Running action", "pod", klog.KObj(s.pod), "action", a)
		defer s.config.OnAction(s.pod, a)()
		if a.Message != "" && a.Op != plan.OpRemoveContainer {
			s.config.Sink.Event(s.pod, normalEvent(a.Container, "Killing", a.Message))
		}
		t.connections = s.countConnections(ctx, a)
		if a.ListsVolumes {
			t.hashes = s.config.DataChecker.ListVolumes(ctx, s.pod, a.Container)
		}
		err := f(ctx, a)
		if pod.ClassOf(err) == pod.ClassUnknown && errors.Is(err, context.Canceled) { // a dependency need not classify its errors
			return pod.Errorf(pod.ClassCancelled, "", "%w", err)
		}
		return err
	}
	return t
}

func (s *podSync) inspect(ctx context.Context) (PodStatus, error) {
	ctx, cancel := s.config.Scheduler.WithTimeout(ctx, s.config.InspectTimeout)
	defer cancel()
	return s.config.Runtime.Inspect(ctx, s.pod.UID)
}
