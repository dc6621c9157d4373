package kubeapi

import (
	"cmp"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"slices"
	"strconv"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/streaming/pkg/httpstream/wsstream"

	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/host"
)

const (
	// watchBatchInterval is the minimum interval between snapshots for watches, which batches bursts of changes.
	watchBatchInterval = 100 * time.Millisecond
	// bookmarkPeriod is the interval between bookmarks. It also bounds the delay for changes that trigger no
	// notification.
	bookmarkPeriod = 30 * time.Second
	// maxWatchSeconds caps timeoutSeconds to prevent an overflow.
	maxWatchSeconds = 1 << 30
)

// query holds the options of a get, list or watch.
type query struct {
	metav1.ListOptions
	encoder
	// version is 0 if any resource version will do.
	version uint64
	matches func(objects.Object) bool
}

func parseQuery(q request) (out query, err error) {
	values := q.URL.Query()
	if err := metav1.Convert_url_Values_To_v1_ListOptions(&values, &out.ListOptions, nil); err != nil {
		return out, apierrors.NewBadRequest(err.Error())
	}
	if out.ResourceVersion != "" {
		if out.version, err = strconv.ParseUint(out.ResourceVersion, 10, 64); err != nil {
			return out, newStatusError(http.StatusBadRequest, "invalid resource version %q", out.ResourceVersion)
		}
	}
	byLabel, err := labels.Parse(out.LabelSelector)
	if err != nil {
		return out, apierrors.NewBadRequest(err.Error())
	}
	byField, err := fields.ParseSelector(out.FieldSelector)
	if err != nil {
		return out, apierrors.NewBadRequest(err.Error())
	}
	for _, term := range byField.Requirements() {
		if !q.kind.fieldsOf(&metav1.PartialObjectMetadata{}).Has(term.Field) {
			return out, newStatusError(http.StatusBadRequest, "field label not supported: %s", term.Field)
		}
	}
	out.matches = func(o objects.Object) bool {
		return o != nil && (q.namespace == "" || o.GetNamespace() == q.namespace) && (q.name == "" || o.GetName() == q.name) &&
			byLabel.Matches(labels.Set(o.GetLabels())) && (byField.Empty() || byField.Matches(q.kind.fieldsOf(o)))
	}
	out.encoder, err = negotiate(q)
	return out, err
}

func (q query) filter(list []objects.Object) []objects.Object {
	return slices.DeleteFunc(list, func(item objects.Object) bool { return !q.matches(item) })
}

// prepareRead parses a read request and returns the state to answer it from.
func (h *handler) prepareRead(q request) (query, *state, error) {
	o, err := parseQuery(q)
	if err != nil {
		return o, nil, err
	}
	st, err := h.currentState(q, q.kind.measure == nil && q.kind.id != "Event")
	return o, st, err
}

// read serves get and list. The result is always current and complete, so limit has no effect.
func (h *handler) read(w *response, q request) error {
	o, st, err := h.prepareRead(q)
	if err != nil {
		return err
	}
	if o.ResourceVersionMatch == metav1.ResourceVersionMatchExact && o.version != st.version {
		return st.expired(o.version)
	}
	list := st.list(q.kind.id)
	if q.kind.measure != nil {
		if list, err = h.measure(q, st); err != nil {
			return err
		}
	}
	switch list = o.filter(list); {
	case q.name == "":
		o.writeList(w, list, formatVersion(st.version))
	case len(list) == 0:
		return apierrors.NewNotFound(q.kind.groupResource(), q.name)
	default:
		writeJSON(w, http.StatusOK, o.object(list[0]))
	}
	return nil
}

// watcher writes the events of one watch.
type watcher struct {
	query
	out   *json.Encoder
	flush func() error
}

func (w watcher) send(what watch.EventType, object any) {
	_ = w.out.Encode(map[string]any{"type": what, "object": object}) // the next flush fails too
}

func (w watcher) sendChange(c change) {
	switch was, is := w.matches(c.before), w.matches(c.after); {
	case was && is:
		w.send(watch.Modified, w.object(c.after))
	case is:
		w.send(watch.Added, w.object(c.after))
	case was: // clients resume from the version of the last event
		last := objects.Copy(c.before)
		last.SetResourceVersion(formatVersion(c.version))
		w.send(watch.Deleted, w.object(last))
	}
}

func (h *handler) watch(w *response, q request) error {
	o, st, err := h.prepareRead(q)
	if err != nil {
		return err
	}
	ctx := q.Context()
	if seconds := o.TimeoutSeconds; seconds != nil && *seconds > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Duration(min(*seconds, maxWatchSeconds))*time.Second)
		defer cancel()
	}
	if wsstream.IsWebSocketRequest(q.Request) {
		return serveWebSocket(ctx, w, q, func(ctx context.Context, messages io.Writer) {
			h.streamEvents(ctx, q, watcher{o, json.NewEncoder(messages), ctx.Err}, st)
		})
	}
	w.Header().Set("Content-Type", runtime.ContentTypeJSON)
	h.streamEvents(ctx, q, watcher{o, json.NewEncoder(w), w.FlushError}, st)
	return nil
}

// streamEvents sends events until ctx is done or RBAC no longer allows the watch.
func (h *handler) streamEvents(ctx context.Context, q request, out watcher, st *state) {
	attributes := q.attributes()
	seen := out.start(st)
	bookmarks := time.NewTicker(bookmarkPeriod)
	defer bookmarks.Stop()
	for {
		changes, err := st.since(q.kind.id, seen)
		if err = cmp.Or(st.authorizePod(q.user, attributes), err); err == nil {
			for _, c := range changes {
				out.sendChange(c)
			}
			seen = st.version
			if !out.wait(ctx, st, bookmarks.C) {
				return
			}
			st, err = h.store.state(ctx, watchBatchInterval, bookmarkPeriod-time.Second)
		}
		if err != nil {
			if ctx.Err() == nil { // like the API server, which reports even 410 in the stream
				out.send(watch.Error, statusOf(err))
			}
			return
		}
	}
}

// start sends the initial events, if the client wants them, and returns the version after which to send changes.
func (w watcher) start(st *state) uint64 {
	requested := w.SendInitialEvents != nil && *w.SendInitialEvents
	if w.version != 0 && !requested {
		return w.version
	}
	if requested || w.SendInitialEvents == nil {
		for _, o := range w.filter(st.list(w.kind.id)) {
			w.send(watch.Added, w.object(o))
		}
	}
	if requested {
		w.sendBookmark(st, map[string]string{metav1.InitialEventsAnnotationKey: "true"})
	}
	return st.version
}

// wait flushes, and waits until st may be outdated. It returns false if the watch is over.
func (w watcher) wait(ctx context.Context, st *state, bookmarks <-chan time.Time) bool {
	if w.flush() != nil {
		return false
	}
	select {
	case <-ctx.Done():
	case <-st.StateChanged:
	case <-st.EventsChanged:
	case <-bookmarks:
		w.sendBookmark(st, nil)
	}
	return host.Sleep(ctx, watchBatchInterval)
}

func (w watcher) sendBookmark(st *state, annotations map[string]string) {
	if w.AllowWatchBookmarks {
		w.send(watch.Bookmark, w.bookmark(metav1.ObjectMeta{ResourceVersion: formatVersion(st.version), Annotations: annotations}))
	}
}
