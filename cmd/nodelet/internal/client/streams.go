package client

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/agentapi"
)

// Logs opens the log of a container. The caller closes it. A refusal has only the agent's message, which names the
// pod and the container.
func (c *Client) Logs(ctx context.Context, r agentapi.LogRequest) (io.ReadCloser, error) {
	query := logQuery(&r.Options)
	if r.FollowRestarts {
		query.Set(agentapi.RestartsParameter, "true")
	}
	path := "/containerLogs/" + pathOf(types.NamespacedName{Namespace: r.Namespace, Name: r.Pod}) + "/" + url.PathEscape(r.Container)
	return c.open(ctx, request{method: http.MethodGet, path: path + "?" + query.Encode()})
}

// LogHistory opens the kept and the current logs of a pod, a workload or an application. The caller closes the result.
func (c *Client) LogHistory(ctx context.Context, r agentapi.LogHistoryRequest) (io.ReadCloser, error) {
	query := logQuery(&r.Options)
	for name, value := range map[string]string{"kind": r.Kind, "namespace": r.Namespace, "name": r.Name, "container": r.Options.Container} {
		query.Set(name, value)
	}
	return c.open(ctx, request{method: http.MethodGet, path: "/logHistory?" + query.Encode(), action: "show the logs"})
}

func logQuery(o *corev1.PodLogOptions) url.Values {
	query := url.Values{}
	for name, set := range map[string]bool{"follow": o.Follow, "previous": o.Previous, "timestamps": o.Timestamps} {
		if set {
			query.Set(name, "true")
		}
	}
	for name, n := range map[string]*int64{"tailLines": o.TailLines, "limitBytes": o.LimitBytes, "sinceSeconds": o.SinceSeconds} {
		if n != nil {
			query.Set(name, strconv.FormatInt(*n, 10))
		}
	}
	if o.SinceTime != nil {
		query.Set("sinceTime", o.SinceTime.Format(time.RFC3339Nano))
	}
	return query
}

// EventFilter selects events. An empty field matches all.
type EventFilter struct {
	Type, Reason string
	// Object is the UID of the involved object.
	Object types.UID
	// After is the ResourceVersion of an earlier list.
	After string
}

func (f EventFilter) path() string {
	var terms []string
	for _, term := range [][2]string{{"type", f.Type}, {"reason", f.Reason}, {"involvedObject.uid", string(f.Object)}} {
		if term[1] != "" {
			terms = append(terms, term[0]+"="+term[1])
		}
	}
	return "/events?" + url.Values{"fieldSelector": {strings.Join(terms, ",")}, "resourceVersion": {f.After}}.Encode()
}

// Events lists events, oldest first.
func (c *Client) Events(ctx context.Context, f EventFilter) (corev1.EventList, error) {
	return get[corev1.EventList](ctx, c, "list the events", f.path())
}

// WatchEvents yields events as they change. It ends with an error when ctx is canceled or the agent stops.
func (c *Client) WatchEvents(ctx context.Context, f EventFilter) iter.Seq2[corev1.Event, error] {
	return func(yield func(corev1.Event, error) bool) {
		body, err := c.open(ctx, request{method: http.MethodGet, path: f.path() + "&watch=true", action: "watch the events"})
		if err != nil {
			yield(corev1.Event{}, err)
			return
		}
		changes := json.NewDecoder(body) //nolint:forbidigo // an unbounded stream from the trusted agent
		for {
			var change agentapi.WatchEvent
			if err := changes.Decode(&change); err != nil {
				yield(corev1.Event{}, errors.Join(fmt.Errorf("lost the connection: the agent at %s has stopped: %w", c.Socket, err), body.Close()))
				return
			}
			if !yield(change.Object, nil) {
				_ = body.Close() // the consumer wants nothing more
				return
			}
		}
	}
}
