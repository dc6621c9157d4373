package events

import (
	"cmp"
	"container/list"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"nodelet.dev/nodelet/internal/host"
)

// Bounds of the log.
const (
	maxEvents = 1000
	maxAge    = time.Hour
	// maxSimilar limits the events that differ only in their message. Further ones are aggregated into one event with
	// the latest message.
	maxSimilar = 10
)

// AggregatedPrefix is the message prefix of an aggregated event.
const AggregatedPrefix = "(combined from similar events): "

// Log is a bounded log of events. It is safe for concurrent use.
type Log struct {
	component string
	host      string
	onEvent   func(eventType, reason string) // see Observe

	mu       sync.Mutex // guards the fields below
	order    *list.List // of *corev1.Event, oldest first
	byKey    map[eventKey]*list.Element
	similar  map[aggregateKey]int
	revision uint64 // of the newest change
	changed  chan struct{}

	unsaved map[string]*corev1.Event // by key; nil is a pending deletion
	stored  map[string]bool          // keys that may be in the Store
	dirty   chan struct{}
}

// aggregateKey is shared by events that differ only in their message.
type aggregateKey struct {
	object    corev1.ObjectReference
	eventType string
	reason    string
}

// eventKey is shared by repeats of one event.
type eventKey struct {
	aggregateKey
	message string // empty for an aggregated event
}

func eventKeyOf(e *corev1.Event) eventKey {
	id := eventKey{object: e.InvolvedObject, eventType: e.Type, reason: e.Reason, message: e.Message}
	if len(e.Message) >= len(AggregatedPrefix) && e.Message[:len(AggregatedPrefix)] == AggregatedPrefix {
		id.message = ""
	}
	return id
}

// NewLog returns an empty log. component and nodeName are the source of its events.
func NewLog(component, nodeName string) *Log {
	return &Log{
		component: component, host: nodeName, onEvent: func(_, _ string) {}, order: list.New(), byKey: map[eventKey]*list.Element{},
		similar: map[aggregateKey]int{},
		changed: make(chan struct{}), unsaved: map[string]*corev1.Event{}, stored: map[string]bool{}, dirty: make(chan struct{}, 1),
	}
}

// Observe registers a function that gets the type and reason of each event. Call it before the first Add.
func (l *Log) Observe(count func(eventType, reason string)) { l.onEvent = count }

// Add records an event. A repeat increments its count, and is logged when the count is a power of two.
func (l *Log) Add(ref corev1.ObjectReference, eventType, reason, message string) {
	l.AddAnnotated(ref, nil, eventType, reason, message)
}

// AddAnnotated is Add with annotations. A repeat replaces them.
func (l *Log) AddAnnotated(ref corev1.ObjectReference, annotations map[string]string, eventType, reason, message string) {
	l.onEvent(eventType, reason)
	e := l.add(eventKey{object: ref, eventType: eventType, reason: reason, message: message}, annotations,
		metav1.Now())
	if e.Count&(e.Count-1) == 0 {
		logEvent(e, message)
	}
}

// Node records an event of the node.
func (l *Log) Node(eventType, reason, message string) {
	l.Add(corev1.ObjectReference{APIVersion: "v1", Kind: "Node", Name: l.host}, eventType, reason, message)
}

// Pod records an event of a pod or, unless its name is empty, of one of its containers.
func (l *Log) Pod(p *corev1.Pod, container, eventType, reason, message string) {
	l.PodWithSummary(p, container, eventType, reason, message, "")
}

// SummaryAnnotation has a shorter form of an event's message that begins with the cause. The message has the kubelet's wording.
const SummaryAnnotation = "nodelet.dev/summary"

// PodWithSummary is Pod with a [SummaryAnnotation], unless summary is empty.
func (l *Log) PodWithSummary(p *corev1.Pod, container, eventType, reason, message, summary string) {
	var annotations map[string]string
	if summary != "" {
		annotations = map[string]string{SummaryAnnotation: summary}
	}
	l.AddAnnotated(PodReference(p, ContainerFieldPath(&p.Spec, container)), annotations, eventType, reason, message)
}

func (l *Log) add(id eventKey, annotations map[string]string, now metav1.Time) *corev1.Event {
	l.mu.Lock()
	defer l.mu.Unlock()
	message := id.message
	element, known := l.byKey[id]
	if !known && l.similar[id.aggregateKey] >= maxSimilar {
		id.message, message = "", AggregatedPrefix+message
		element, known = l.byKey[id]
	}
	var e corev1.Event
	if known {
		e = *eventOf(element) // copied, because readers share the old one
		l.order.Remove(element)
	} else {
		e = l.newEvent(id, now)
		l.similar[id.aggregateKey]++
	}
	e.Message, e.Annotations = message, annotations
	e.Count++
	e.LastTimestamp = now
	l.push(id, &e)
	l.prune(now.Time)
	l.notify()
	return &e
}

// newEvent returns an event with a count of zero.
func (l *Log) newEvent(id eventKey, now metav1.Time) corev1.Event {
	return corev1.Event{
		APIVersion: "v1", Kind: "Event",
		Namespace: id.object.Namespace, Name: fmt.Sprintf("%s.%x.%d", id.object.Name, now.UnixNano(), l.revision), CreationTimestamp: now,
		InvolvedObject: id.object, Type: id.eventType, Reason: id.reason, FirstTimestamp: now,
		Source:              corev1.EventSource{Component: l.component, Host: l.host},
		ReportingController: l.component, ReportingInstance: l.host,
	}
}

// push appends an event with the next revision.
func (l *Log) push(id eventKey, e *corev1.Event) {
	l.revision++
	e.ResourceVersion = strconv.FormatUint(l.revision, 10)
	l.byKey[id] = l.order.PushBack(e)
	l.unsaved[storageKey(e)] = e
}

// prune enforces maxEvents and maxAge.
func (l *Log) prune(now time.Time) {
	for element := l.order.Front(); element != nil; element = l.order.Front() {
		e := eventOf(element)
		if l.order.Len() <= maxEvents && now.Sub(e.LastTimestamp.Time) <= maxAge {
			return
		}
		l.order.Remove(element)
		id := eventKeyOf(e)
		delete(l.byKey, id)
		if l.similar[id.aggregateKey]--; l.similar[id.aggregateKey] == 0 {
			delete(l.similar, id.aggregateKey)
		}
		delete(l.unsaved, storageKey(e))
		if l.stored[storageKey(e)] {
			l.unsaved[storageKey(e)] = nil
		}
	}
}

// notify wakes the watchers and Run.
func (l *Log) notify() {
	close(l.changed)
	l.changed = make(chan struct{})
	host.Notify(l.dirty)
}

// List returns the events, oldest first.
func (l *Log) List() []corev1.Event {
	list, _, _ := l.Since(0)
	return list
}

// Since returns the events that changed after a revision (their resourceVersion) in order, the latest revision, and a
// channel that the next change closes. A slow caller can miss intermediate counts, but no retained event.
func (l *Log) Since(revision uint64) (changed []corev1.Event, newest uint64, next <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	changed = []corev1.Event{}
	now := time.Now()
	for element := l.order.Back(); element != nil; element = element.Prev() {
		e := eventOf(element)
		if revisionOf(e) <= revision || now.Sub(e.LastTimestamp.Time) > maxAge {
			break
		}
		changed = append(changed, *e)
	}
	slices.Reverse(changed)
	return changed, l.revision, l.changed
}

func eventOf(element *list.Element) *corev1.Event {
	return element.Value.(*corev1.Event) //nolint:errcheck,forcetypeassert // the list holds only events
}

// revisionOf returns an event's resourceVersion, or 0 if it is invalid.
func revisionOf(e *corev1.Event) uint64 {
	n, err := strconv.ParseUint(e.ResourceVersion, 10, 64)
	if err != nil {
		return 0
	}
	return n
}

func storageKey(e *corev1.Event) string { return e.Namespace + "/" + e.Name }

func byRevision(a, b *corev1.Event) int { return cmp.Compare(revisionOf(a), revisionOf(b)) }
