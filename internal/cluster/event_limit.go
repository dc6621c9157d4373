package cluster

import (
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/util/flowcontrol"
	"k8s.io/utils/lru"
)

// The defaults of client-go's recorder.
const (
	eventBurst      = 25
	eventsPerSecond = 1.0 / 300
	maxEventBuckets = 4096
)

// eventLimit limits the writes of events about each object, with the token bucket and the cache of client-go's recorder. The
// recorder itself would count and aggregate the log's events a second time, and its package links the OpenAPI libraries.
type eventLimit struct {
	buckets *lru.Cache // by eventBucketKey
}

// eventBucketKey includes the type, so that normal events suppress no warning.
type eventBucketKey struct {
	kind, namespace, name string
	uid                   types.UID
	eventType             string
}

func newEventLimit() eventLimit { return eventLimit{buckets: lru.New(maxEventBuckets)} }

// allow reports whether an event may be written, and counts that write.
func (l eventLimit) allow(e *corev1.Event) bool {
	ref := &e.InvolvedObject
	key := eventBucketKey{kind: ref.Kind, namespace: ref.Namespace, name: ref.Name, uid: ref.UID, eventType: e.Type}
	cached, _ := l.buckets.Get(key)
	bucket, found := cached.(flowcontrol.PassiveRateLimiter)
	if !found {
		bucket = flowcontrol.NewTokenBucketPassiveRateLimiter(eventsPerSecond, eventBurst)
		l.buckets.Add(key, bucket)
	}
	return bucket.TryAccept()
}
