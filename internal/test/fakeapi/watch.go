package fakeapi

import (
	"encoding/json"
	"net/http"
	"strconv"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/watch"
)

// watcher sends the events of one watch.
type watcher struct {
	key
	filter    filter
	to        *json.Encoder
	flush     func() error
	bookmarks bool
}

func (a *api) watch(w http.ResponseWriter, r *http.Request, k key) {
	query := r.URL.Query()
	f, err := parseFilter(k.kind, k.Namespace, query)
	if err != nil {
		writeError(w, err)
		return
	}
	a.mu.Lock()
	dropped := a.dropped
	a.mu.Unlock()
	w.Header().Set("Content-Type", "application/json")
	watcher := watcher{
		key: k, filter: f, to: json.NewEncoder(w), flush: http.NewResponseController(w).Flush,
		bookmarks: query.Get("allowWatchBookmarks") == "true",
	}
	revision, _ := strconv.ParseInt(query.Get("resourceVersion"), 10, 64)
	whole := query.Get("sendInitialEvents") == "true"
	if whole || revision == 0 {
		revision = watcher.sendAll(a.store, whole)
	}
	var timeout <-chan time.Time
	if seconds, _ := strconv.Atoi(query.Get("timeoutSeconds")); seconds > 0 {
		timeout = time.After(time.Duration(seconds) * time.Second)
	}
	for {
		var next <-chan struct{}
		if revision, next = watcher.sendSince(a.store, revision); next == nil {
			return
		}
		select {
		case <-next:
		case <-timeout:
			return
		case <-r.Context().Done():
			return
		case <-dropped:
			panic(http.ErrAbortHandler)
		}
	}
}

// sendAll begins a watch with the objects that are there, and tells the client that these were all if it asked for it.
func (w watcher) sendAll(s *store, tellEnd bool) int64 {
	objects, revision := s.list(w.kind, w.filter)
	for _, o := range objects {
		w.send(watch.Added, o)
	}
	if tellEnd {
		w.bookmark(revision, map[string]string{metav1.InitialEventsAnnotationKey: "true"})
	}
	return revision
}

// sendSince sends what happened after a revision. It returns up to where that goes and what the next change closes:
// nil if the watch is over, as its revision is too old or the client gone.
func (w watcher) sendSince(s *store, revision int64) (int64, <-chan struct{}) {
	changes, now, next, err := s.since(revision)
	if err != nil {
		w.send(watch.Error, statusOf(err))
		_ = w.flush()
		return 0, nil
	}
	for _, c := range changes {
		if c.kind != w.kind {
			continue
		}
		was, is := w.filter.matches(c.before), w.filter.matches(c.after)
		switch {
		case is && was:
			w.send(watch.Modified, c.after)
		case is:
			w.send(watch.Added, c.after)
		case was: // deleted, or the selector does not choose it any more
			gone := copyOf(c.before)
			gone.SetResourceVersion(strconv.FormatInt(c.revision, 10))
			w.send(watch.Deleted, gone)
		}
	}
	if w.bookmarks && now > revision {
		w.bookmark(now, nil)
	}
	if w.flush() != nil {
		return 0, nil
	}
	return now, next
}

// bookmark tells up to which revision the client has seen everything.
func (w watcher) bookmark(revision int64, annotations map[string]string) {
	o, err := newObject(w.kind)
	if err != nil {
		return
	}
	o.GetObjectKind().SetGroupVersionKind(w.kind.GroupVersionKind)
	o.SetResourceVersion(strconv.FormatInt(revision, 10))
	o.SetAnnotations(annotations)
	w.send(watch.Bookmark, o)
}

func (w watcher) send(what watch.EventType, o runtime.Object) {
	_ = w.to.Encode(metav1.WatchEvent{Type: string(what), Object: runtime.RawExtension{Object: o}}) // flush tells of a client that is gone
}
