package applycheck

import (
	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
)

// objectWarnings collects warnings that several objects of a file may get.
type objectWarnings []objects.Problem

// add records the warning "KIND NAME: detail".
func (w *objectWarnings) add(o objects.Object, detail string) { w.addJoined(o, ": ", detail) }

// addJoined is add with another separator, for a detail that continues the sentence.
func (w *objectWarnings) addJoined(o objects.Object, separator, detail string) {
	name := apis.KindOf(o) + " " + o.GetName()
	if o.GetNamespace() != "" {
		name = apis.KindOf(o) + " " + pod.KeyOf(o).String()
	}
	*w = append(*w, objects.Problem{Origin: pod.Origin(o), Subject: name, Detail: detail, Message: name + separator + detail})
}

// messages returns the warnings. Those of one file with the same detail share a message.
func (w *objectWarnings) messages() (messages []string) {
	for _, p := range objects.MergeProblems(*w) {
		messages = append(messages, p.Message)
	}
	return messages
}
