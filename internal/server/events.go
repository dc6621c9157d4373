package server

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/apis/agentapi"
)

// listEvents lists the events that match ?fieldSelector=. With ?watch=true it streams one JSON document per change
// after ?resourceVersion=, like a Kubernetes watch.
func listEvents(a PodQueries) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		selector, revision, err := eventQuery(r)
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		if watching, _ := strconv.ParseBool(r.URL.Query().Get("watch")); watching {
			watchEvents(w, r, a, selector, revision)
			return
		}
		list, newest, _ := a.EventsSince(revision)
		WriteJSON(w, &corev1.EventList{
			APIVersion: "v1", Kind: "EventList",
			ResourceVersion: strconv.FormatUint(newest, 10),
			Items:           matching(list, selector),
		})
	}
}

func eventQuery(r *http.Request) (selector fields.Selector, revision uint64, err error) {
	q := r.URL.Query()
	if selector, err = fields.ParseSelector(q.Get("fieldSelector")); err != nil {
		return nil, 0, fmt.Errorf("invalid field selector: %w", err)
	}
	known := eventFields(&corev1.Event{})
	for _, requirement := range selector.Requirements() {
		if _, ok := known[requirement.Field]; !ok {
			return nil, 0, fmt.Errorf("cannot select events by %q", requirement.Field)
		}
	}
	if text := q.Get("resourceVersion"); text != "" {
		if revision, err = strconv.ParseUint(text, 10, 64); err != nil {
			return nil, 0, fmt.Errorf("invalid resource version: %w", err)
		}
	}
	return selector, revision, nil
}

// eventFields returns the supported subset of Kubernetes' selectable event fields.
func eventFields(e *corev1.Event) fields.Set {
	return fields.Set{
		"metadata.name": e.Name, "metadata.namespace": e.Namespace, "type": e.Type, "reason": e.Reason,
		"involvedObject.kind": e.InvolvedObject.Kind, "involvedObject.namespace": e.InvolvedObject.Namespace,
		"involvedObject.name": e.InvolvedObject.Name, "involvedObject.uid": string(e.InvolvedObject.UID),
		"involvedObject.fieldPath": e.InvolvedObject.FieldPath,
	}
}

func matching(list []corev1.Event, selector fields.Selector) []corev1.Event {
	out := []corev1.Event{}
	for i := range list {
		if selector.Matches(eventFields(&list[i])) {
			out = append(out, list[i])
		}
	}
	return out
}

// watchEvents streams events until the client disconnects or the server closes.
func watchEvents(w http.ResponseWriter, r *http.Request, a PodQueries, selector fields.Selector, revision uint64) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(http.StatusOK)
	out := json.NewEncoder(w)
	flush := http.NewResponseController(w).Flush
	for {
		list, newest, next := a.EventsSince(revision)
		revision = newest
		for _, e := range matching(list, selector) {
			kind := watch.Modified
			if e.Count == 1 {
				kind = watch.Added
			}
			if err := out.Encode(agentapi.WatchEvent{Type: kind, Object: e}); err != nil {
				klog.V(4).InfoS("Cannot write the response", "err", err)
				return
			}
		}
		if err := flush(); err != nil {
			return
		}
		select {
		case <-next:
		case <-r.Context().Done():
			return
		}
	}
}
