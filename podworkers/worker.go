package podworkers

import (
	"context"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync"
)

// worker runs one pod: it passes every event to the Syncer and calls SyncPod. Only the goroutine of run uses its fields.
type worker struct {
	deps     *Deps
	box      *Mailbox
	specHash string
	sync     *podsync.Syncer
	results  chan podsync.News // of waves, actions and writes
	timer    *time.Timer

	cancelWave    context.CancelFunc // cancels the wave in flight
	cancelActions map[podsync.ActionKey]context.CancelFunc
}

// run returns when the pod is finished, or when the agent stops and the actions in flight have completed.
func (w *worker) run(ctx context.Context, leaving <-chan struct{}) {
	w.timer = time.NewTimer(time.Hour)
	defer w.timer.Stop()
	w.loop(ctx, leaving)
	w.sync.Leave()
	w.SyncPod(ctx)
	for !w.sync.Idle() {
		w.receive(<-w.results)
		w.SyncPod(ctx)
	}
	if w.finished() {
		w.deps.Sink.Finished(w.sync.Pod())
		return
	}
	w.store()
}

func (w *worker) loop(ctx context.Context, leaving <-chan struct{}) {
	news, due := podsync.News{}, true
	for {
		news.Mail = w.box.take()
		if w.receive(news) || due {
			w.SyncPod(ctx)
		}
		if w.finished() {
			return
		}
		news, due = podsync.News{}, false
		select {
		case <-ctx.Done():
			return
		case <-leaving:
			return
		case <-w.box.wake:
		case news = <-w.results:
		case <-w.timer.C:
			due = true
		}
	}
}

func (w *worker) finished() bool { return w.sync.Record().Phase == pod.PhaseFinished }

// receive passes news to the Syncer and reports whether the pod needs a sync.
func (w *worker) receive(news podsync.News) bool {
	if news.Wave != nil {
		w.cancelWave()
		w.addMessages(&news.Wave.Observed)
		if err := news.Wave.InspectErr; err != nil {
			klog.V(2).InfoS("Cannot inspect a pod", "pod", klog.KObj(w.sync.Pod()), "err", err)
		}
	}
	if news.Action != nil {
		key := podsync.KeyOf(news.Action.Action)
		w.cancelActions[key]()
		delete(w.cancelActions, key)
	}
	if news.Mail.Observed != nil {
		w.addMessages(news.Mail.Observed)
	}
	return w.sync.Receive(w.deps.Now(), news)
}

// addMessages adds termination messages to the containers whose exit is about to be recorded.
func (w *worker) addMessages(o *pod.Observation) {
	p, own := w.sync.Pod(), false
	for i, c := range o.Containers {
		if !w.sync.EndUnrecorded(*o, c) {
			continue
		}
		message := w.deps.Messages.TerminationMessage(p, c)
		if message == "" {
			continue
		}
		if c.Message != "" {
			message = c.Message + ": " + message
		}
		if !own { // the observation is shared
			o.Containers, own = slices.Clone(o.Containers), true
		}
		o.Containers[i].Message = message
	}
}

// save stores the record and, if requested, reports when it is durable.
func (w *worker) save(e podsync.Save) {
	w.store()
	if !e.Wait {
		return
	}
	p, rec := w.sync.Pod(), w.sync.Record()
	go func() { w.results <- saved(p, rec, w.deps.Store.Sync(p.UID)) }()
}

func (w *worker) store() {
	p := w.sync.Pod()
	if err := w.deps.Store.PutRecord(p.UID, w.sync.Record()); err != nil {
		klog.ErrorS(err, "Cannot store the record of a pod", "pod", klog.KObj(p))
	}
}

func saved(p *corev1.Pod, rec pod.Record, err error) podsync.News {
	return podsync.News{Saved: &podsync.SaveResult{Pod: p, Record: rec, Err: err}}
}
