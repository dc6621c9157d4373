// Package tagwatch checks the tags that workloads and SidecarSets follow, each on its schedule, and passes the builds that it
// finds to the pod manager.
package tagwatch

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"k8s.io/klog/v2"
	"k8s.io/utils/ptr"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/controller"
	"nodelet.dev/nodelet/internal/controller/tags"
	"nodelet.dev/nodelet/internal/images/local"
	"nodelet.dev/nodelet/internal/store"
)

const (
	// minInterval separates two checks of one object.
	minInterval = time.Minute
	// refreshPeriod is how often the tags on the node, the running digests and the clock are read, while any object follows its tags.
	refreshPeriod = 5 * time.Second
	// importTimeout limits how long a check waits for the archives of the images directory.
	importTimeout = 10 * time.Minute
)

// Watcher runs the checks. All exported fields are required. Run owns the others, except the atomic ones.
type Watcher struct {
	// Followers returns the objects to check, and Changed signals that there may be others.
	Followers func(context.Context) ([]controller.Follower, error)
	Changed   <-chan struct{}
	// Synced reports whether all sources have been read, so that no follower is missing.
	Synced func() bool
	Report func(context.Context, controller.TagsChecked)
	// Warn reports the first of the failed checks in a row.
	Warn   func(follower apps.Key, message string)
	Images Images
	Store  *store.Store
	// Node gives the nodes of a fleet different times.
	Node string

	entries  map[apps.Key]*entry
	tags     map[string]*followedTag
	stored   map[string]record // those of the previous run that no follower has needed yet
	states   atomic.Pointer[[]agentapi.FollowedTag]
	followed atomic.Pointer[[]string]
	proven   atomic.Pointer[map[string]record] // those whose newest build is proven
}

// entry is the timing of one object.
type entry struct {
	schedule       string
	due, startedAt time.Time
	cancel         context.CancelFunc // nil unless a check is running
	resumed        bool               // see resume
}

type result struct {
	entry    *entry
	advanced bool // a download was cut after it had made progress
}

// States returns the state of each followed tag.
func (w *Watcher) States() []agentapi.FollowedTag {
	return ptr.Deref(w.states.Load(), nil)
}

// Load reads what the previous agent has stored. It must precede the other methods.
func (w *Watcher) Load() {
	var err error
	if w.stored, err = records.Load(w.Store); err != nil {
		klog.ErrorS(err, "Cannot load the state of the followed tags")
	}
	w.publishFollowed(nil, false)
}

// Followed returns the tags that have had a good build in a follower. The node keeps them at a proven build.
func (w *Watcher) Followed() []string { return *w.followed.Load() }

// ProvenDigest returns the build that a pod must use instead of a tag that an old archive has restored, or "".
func (w *Watcher) ProvenDigest(tag string, onNode local.Tagged) string {
	if r := (*w.proven.Load())[tag]; r.isStale(onNode) {
		return r.Newest.Digest
	}
	return ""
}

// publishFollowed includes the stored tags until all followers are known, because other pods start before that.
func (w *Watcher) publishFollowed(followers []controller.Follower, synced bool) {
	var names []string
	proven := map[string]record{}
	for name, r := range w.stored {
		if r.NodeID == r.Newest.ID {
			proven[name] = r
		}
	}
	for name, t := range w.tags {
		v := verdictsOn(name, followers)
		if !synced || len(v) > 0 {
			names = append(names, name)
		}
		if r := *t.record.Load(); r.provenID(v) == r.Newest.ID {
			proven[name] = r
		}
	}
	w.proven.Store(&proven)
	if !synced {
		names = slices.AppendSeq(names, maps.Keys(w.stored))
	}
	w.followed.Store(&names)
}

// Run checks tags until ctx is done.
func (w *Watcher) Run(ctx context.Context) error {
	var checks sync.WaitGroup
	defer checks.Wait()
	results := make(chan result)
	for {
		synced := w.Synced()
		followers, err := w.Followers(ctx)
		if err != nil {
			return nil // it fails only at shutdown
		}
		now := time.Now()
		w.refresh(followers, now)
		w.refreshTags(followers)
		w.publishFollowed(followers, synced)
		for _, t := range w.tags {
			w.settle(ctx, t, verdictsOn(t.name, followers))
		}
		var timer <-chan time.Time
		wait := refreshPeriod
		for _, f := range followers {
			e := w.entries[f.Key]
			if e == nil || e.cancel != nil {
				continue
			}
			w.resume(ctx, f, e)
			if e.untilDue(now) > 0 {
				wait = min(wait, e.untilDue(now))
				continue
			}
			checkCtx, known := e.start(ctx, now), w.tags
			checks.Go(func() {
				select {
				case results <- result{e, w.check(checkCtx, f, known)}:
				case <-ctx.Done():
				}
			})
		}
		w.publish(followers)
		if len(w.entries) > 0 {
			timer = time.After(wait)
		}
		select {
		case <-ctx.Done():
			return nil
		case r := <-results:
			r.entry.finish(r)
		case <-w.Changed:
		case <-timer:
		}
	}
}

// refresh keeps an entry for each follower with a valid schedule, and cancels the checks of the others.
func (w *Watcher) refresh(followers []controller.Follower, now time.Time) {
	next := map[apps.Key]*entry{}
	for _, f := range followers {
		schedule, err := apps.ParseFollowSchedule(f.Schedule)
		if err != nil {
			continue // its source reports that
		}
		e := w.entries[f.Key]
		if e == nil {
			e = &entry{}
		}
		// An earlier time means that the clock was set back.
		due := apps.NextCheck(schedule, w.Node+" "+f.Key.String(), now)
		if e.due.IsZero() || e.schedule != f.Schedule || due.Before(e.due) {
			e.schedule, e.due = f.Schedule, due
		}
		next[f.Key] = e
	}
	for key, e := range w.entries {
		if next[key] == nil && e.cancel != nil {
			e.cancel()
		}
	}
	w.entries = next
}

func (e *entry) untilDue(now time.Time) time.Duration {
	return max(e.due.Sub(now), e.startedAt.Add(minInterval).Sub(now))
}

func (e *entry) start(ctx context.Context, now time.Time) context.Context {
	e.due, e.startedAt = time.Time{}, now
	ctx, e.cancel = context.WithCancel(ctx)
	return ctx
}

func (e *entry) finish(r result) {
	e.cancel()
	e.cancel = nil
	if r.advanced { // a registry that delivers nothing is not asked outside the schedule
		e.due = time.Now()
	}
}

// resume makes a check due if a restart of the agent has interrupted its download. It asks until the runtime has answered once.
func (w *Watcher) resume(ctx context.Context, f controller.Follower, e *entry) {
	if e.resumed {
		return
	}
	for tag := range f.Tags {
		partial, err := w.Images.PartialBytes(ctx, tag)
		if err != nil {
			return
		}
		if partial > 0 {
			e.due = time.Now()
		}
	}
	e.resumed = true
}

// check reports the builds of all tags together, so that those of one release make one revision. Only a build from an archive does
// not wait for an incomplete download, because the link may never return.
func (w *Watcher) check(ctx context.Context, f controller.Follower, known map[string]*followedTag) (advanced bool) {
	found := map[string]local.Tagged{}
	incomplete := false
	for _, tag := range slices.Sorted(maps.Keys(f.Tags)) {
		r := w.checkTag(ctx, known[tag], f)
		found[tag], incomplete, advanced = r.newest, incomplete || r.incomplete, advanced || r.advanced
	}
	checked := controller.TagsChecked{Key: f.Key, Builds: map[string]tags.Build{}}
	for tag, newest := range found {
		if newest.ID != "" && (!incomplete || !newest.Pulled) {
			checked.Builds[tag] = tags.Build{ID: newest.ID, Name: tag + "@" + newest.Digest}
		}
	}
	if ctx.Err() == nil {
		w.Report(ctx, checked)
	}
	return advanced
}

func (w *Watcher) publish(followers []controller.Follower) {
	var states []agentapi.FollowedTag
	for _, f := range followers {
		if e := w.entries[f.Key]; e != nil {
			for _, tag := range slices.Sorted(maps.Keys(f.Tags)) {
				states = append(states, w.stateOf(f, e, tag))
			}
		}
	}
	w.states.Store(&states)
}

func (w *Watcher) stateOf(f controller.Follower, e *entry, tag string) agentapi.FollowedTag {
	r := w.tags[tag].record.Load()
	state := agentapi.FollowedTag{
		Kind: f.Key.Kind, Namespace: f.Key.Namespace, Name: f.Key.Name, Image: tag,
		Found: r.Newest.Digest, Failed: slices.Contains(f.Failed, r.Newest.ID), LastCheck: r.LastCheck, NextCheck: e.due, Problem: r.Problem,
		ProblemPersists: r.Persists,
	}
	if e.cancel != nil {
		state.Progress = w.Images.ProgressMessage(tag)
	}
	for _, ref := range f.Running[tag] {
		if ref == r.Newest.ID { // the runtime reports no digest for an image that ctr has imported
			ref = r.Newest.Digest
		}
		state.Running = append(state.Running, ref[strings.LastIndex(ref, "@")+1:])
	}
	return state
}
