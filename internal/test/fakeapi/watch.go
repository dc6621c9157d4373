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
	encoder   *json.Encoder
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
		key: k, filter: f, encoder: json.NewEncoder(w), flush: http.NewResponseController(w).Flush,
		bookmarks: query.Get("allowWatchBookmarks") == "true",
	}
	revision, _ := strconv.ParseInt(query.Get("resourceVersion"), 10, 64)
	initialEvents := query.Get("sendInitialEvents") == "true"
	if initialEvents || revision == 0 {
		revision = watcher.sendAll(a.store, initialEvents)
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

// sendAll sends the existing objects, optionally followed by the initial-events-end bookmark.
func (w watcher) sendAll(s *store, endBookmark bool) int64 {
	objects, revision := s.list(w.kind, w.filter)
	for _, o := range objects {
		w.send(watch.Added, o)
	}
	if endBookmark {
		w.bookmark(revision, map[string]string{metav1.InitialEventsAnnotationKey: "true"})
	}
	return revision
}

// sendSince sends the changes after a revision. It returns the new revision and a channel that the next change closes.
// The channel is nil if the revision has expired or the client has disconnected.
func (w watcher) sendSince(s *store, revision int64) (int64, <-chan struct{}) {
	changes, now, next, err := s.changesSince(revision)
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
		case was: // deleted, or no longer selected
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

// bookmark sends a bookmark event for a revision.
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

func (w watcher) send(eventType watch.EventType, o runtime.Object) {
	// The next flush reports a disconnected client.
	_ = w.encoder.Encode(metav1.WatchEvent{Type: string(eventType), Object: runtime.RawExtension{Object: o}})
}
