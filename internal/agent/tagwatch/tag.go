package tagwatch

import (
	"cmp"
	"context"
	"fmt"
	"reflect"
	"sync"
	"sync/atomic"
	"time"

	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/controller"
	"nodelet.dev/nodelet/internal/images/local"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/pod/prereq"
	"nodelet.dev/nodelet/internal/store"
	"nodelet.dev/nodelet/runtime"
)

// records is the collection in the state file, by tag.
const records store.Collection[record] = "FollowedTags"

// Images is the part of the image manager that checks use.
type Images interface {
	PullTag(ctx context.Context, tag string, need prereq.PrePullOptions) error
	AwaitImport(ctx context.Context) bool
	ReadTag(ctx context.Context, tag string) (local.Tagged, error)
	MoveTag(ctx context.Context, tag, id string) (moved bool, err error)
	PartialBytes(ctx context.Context, tag string) (int64, error)
	IsOversized(image string) bool
	ProgressMessage(image string) string
}

// followedTag is shared by all followers of a tag.
type followedTag struct {
	name string
	// busy is held while the tag on the node is read or moved. Only its holder changes record.
	busy   sync.Mutex
	record atomic.Pointer[record]
	// settledFor is what the last call of [Watcher.settle] knew.
	settledFor verdicts
}

func newFollowedTag(name string, r record) *followedTag {
	t := &followedTag{name: name}
	t.record.Store(&r)
	return t
}

func (w *Watcher) save(t *followedTag, r record) {
	if *t.record.Swap(&r) == r {
		return
	}
	if err := w.Store.PutEntry(string(records), t.name, r); err != nil {
		klog.ErrorS(err, "Cannot store the state of a followed tag", "image", t.name)
	}
}

// read notices what else has moved the tag, before nodelet overwrites it.
func (w *Watcher) read(ctx context.Context, t *followedTag) (found bool, err error) {
	image, err := w.Images.ReadTag(ctx, t.name)
	w.save(t, t.record.Load().afterReading(image))
	return image.ID != "", err
}

// tagResult is the result of the check of one tag.
type tagResult struct {
	newest local.Tagged
	// incomplete means that the registry has a newer build, which is not on the node. advanced means that more of it has arrived.
	incomplete, advanced bool
}

// awaitImports lets the archives set a missing tag before a pull does. Otherwise they would move the tag, and count as a new build.
func (w *Watcher) awaitImports(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, importTimeout)
	defer cancel()
	for w.Images.AwaitImport(ctx) {
		continue
	}
}

func (w *Watcher) checkTag(ctx context.Context, t *followedTag, f controller.Follower) tagResult {
	w.awaitImports(ctx)
	t.busy.Lock()
	defer t.busy.Unlock()
	began := time.Now()
	_, err := w.read(ctx, t)
	r := *t.record.Load()
	r.RegistryID = cmp.Or(r.RegistryID, f.Good[t.name].ID) // an archive may have come before the first answer
	t.settledFor = nil
	before, _ := w.Images.PartialBytes(ctx, t.name) // if in doubt, the next check continues the download
	if need := f.Tags[t.name]; err == nil && !need.PullNever {
		r, err = w.pull(ctx, t.name, r, need)
	}
	if ctx.Err() != nil {
		return tagResult{}
	}
	out := tagResult{newest: r.Newest, incomplete: w.Images.IsOversized(t.name)}
	if pod.ReasonOf(err, "") == runtime.ReasonRegistry {
		after, _ := w.Images.PartialBytes(ctx, t.name)
		out.incomplete, out.advanced = after > 0, after > before
	}
	if err != nil && !out.advanced && r.FailingSince.IsZero() {
		w.Warn(f.Key, fmt.Sprintf("Cannot check image %q for a new build: %v", t.name, err))
	}
	r = r.afterCheck(began, err, out.advanced)
	r.LastCheck = time.Now()
	w.save(t, r)
	return out
}

func (w *Watcher) pull(ctx context.Context, tag string, r record, need prereq.PrePullOptions) (record, error) {
	if err := w.Images.PullTag(ctx, tag, need); err != nil {
		return r, err
	}
	image, err := w.Images.ReadTag(ctx, tag)
	if image.ID == "" {
		return r, err
	}
	return r.afterPulling(image), nil
}

// settle points the tag on the node to its proven build, whenever that may have changed. It waits for a check to end, and
// for the tag and the build to be on the node: on a new machine, both arrive later.
func (w *Watcher) settle(ctx context.Context, t *followedTag, v verdicts) {
	if !t.busy.TryLock() {
		return
	}
	defer t.busy.Unlock()
	if reflect.DeepEqual(t.settledFor, v) {
		return
	}
	if found, err := w.read(ctx, t); !found || err != nil {
		return
	}
	t.settledFor = v
	r := *t.record.Load()
	if id := cmp.Or(r.provenID(v), r.NodeID); id != r.NodeID {
		moved, err := w.Images.MoveTag(ctx, t.name, id)
		if moved {
			r.NodeID = id
			w.save(t, r)
		} else if err == nil {
			t.settledFor = nil
		}
		if err != nil && ctx.Err() == nil {
			klog.ErrorS(err, "Cannot move a followed tag to its last good build", "image", t.name)
		}
	}
}

// refreshTags keeps the tags of the followers, and forgets the others. At the start, a follower may only be missing because its
// source has not been read yet, so the stored records stay until a tag has been followed and no longer is.
func (w *Watcher) refreshTags(followers []controller.Follower) {
	next := map[string]*followedTag{}
	for _, f := range followers {
		for name := range f.Tags {
			if next[name] = cmp.Or(next[name], w.tags[name]); next[name] == nil {
				next[name] = newFollowedTag(name, w.stored[name])
				delete(w.stored, name)
			}
		}
	}
	for name := range w.tags {
		if next[name] != nil {
			continue
		}
		if err := w.Store.SaveEntries(string(records), nil, []string{name}); err != nil {
			klog.ErrorS(err, "Cannot forget a tag that is no longer followed", "image", name)
		}
	}
	w.tags = next
}
