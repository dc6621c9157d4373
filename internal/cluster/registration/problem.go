package registration

import (
	"errors"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/telemetry/events"
)

// missingError explains why a Node that does not exist is not created.
type missingError string

func (e missingError) Error() string { return string(e) }

// target is what is written to: an object with the name of the node, at an API server.
type target struct {
	events *events.Log
	host   string
	name   string
}

// problem records why something cannot be done: once for each cause, and not for each try. It belongs to one
// goroutine.
type problem struct {
	target
	reason string // of the event
	action string // as in "cannot ..."

	failures int    // in a row
	told     string // the cause that was recorded last, empty when all is well
}

// observe takes the result of a try. One failure alone says nothing: somebody else wrote at the same time, or the API
// server restarts.
func (p *problem) observe(err error) {
	if err == nil {
		if p.told != "" {
			klog.InfoS("The API server accepts it again", "action", p.action, "node", p.name)
		}
		p.failures, p.told = 0, ""
		return
	}
	p.failures++
	cause, advice := p.explain(err)
	if p.failures == 1 || cause == p.told {
		return
	}
	p.told = cause
	p.events.Node(corev1.EventTypeWarning, p.reason, fmt.Sprintf("Cannot %s %s: %v%s", p.action, p.name, err, advice))
}

// explain returns the cause of an error, which stays the same while its text may change, and what to do about it.
func (p *problem) explain(err error) (cause, advice string) {
	if missing, ok := errors.AsType[missingError](err); ok {
		return string(missing), ""
	}
	reason := apierrors.ReasonForError(err)
	if reason == metav1.StatusReasonUnknown { // there was no answer
		return "unreachable", fmt.Sprintf("; check the network and the API server at %s", p.host)
	}
	if reason == metav1.StatusReasonForbidden {
		advice = fmt.Sprintf("; the kubeconfig may be that of another node: this one needs user system:node:%s in group system:nodes", p.name)
	}
	if reason == metav1.StatusReasonUnauthorized {
		advice = "; the credentials in the kubeconfig have expired, or belong to another cluster"
	}
	return string(reason), advice
}
