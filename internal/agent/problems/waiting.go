package problems

import (
	"regexp"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/controller/workload"
	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/status"
)

// missingName matches the name of the image or the object in nodelet's messages about a pod that cannot start. Only this name may
// be sent in a notification, because the rest of such a message may quote the answer of a registry.
var missingName = regexp.MustCompile(`image "[^"\s]+"|PriorityClass "[^"\s]+"|host path /[^\s:,]*|` +
	`(?:key [\w.-]+ of )?(?:ConfigMap|Secret|PersistentVolumeClaim) [\w.-]+/[\w.-]*\w`)

// awaited names what a pod waits for, given the reason and the message of its status.
func awaited(reason, message string) string {
	what := strings.ReplaceAll(missingName.FindString(message), `"`, "")
	switch {
	case what != "":
		what = printable.Image(what)
	case strings.HasPrefix(reason, "OutOf"):
		what = "room on the node"
	default:
		what = "something that its pods need"
	}
	if reason == "" {
		return what
	}
	return what + " (" + reason + ")"
}

func (f *findings) addWaiting(s subject, grace time.Duration, what, detail string) {
	*f = append(*f, Finding{Grace: grace, IsOrdinary: s.isStarting, Problem: agentapi.Problem{
		Kind: agentapi.ProblemUpdateWaiting, Object: s.name, Cause: sentence(s.describe(applicationIsServing), "its update waits for "+what),
		Remedy: "see nodelet status " + s.name, Detail: detail, Down: s.isDown(), Release: s.release,
	}})
}

// addWaitForHook adds the condition of a workload that waits for a Helm hook. A running hook gets the longer hookGrace. A hook
// whose pod cannot start, for example because its image is missing, only gets waitingGrace.
func (f *findings) addWaitForHook(s subject, w *workload.Progress) {
	for _, hook := range s.applicationOf(w) {
		if stuck := s.stuckPod(s.podsOf[hook.Key]); stuck != nil && hook.Key.Kind == "Job" && apis.IsHook(hook.Object.GetAnnotations()) {
			s.isStarting = !hasSetback(stuck)
			row := status.RowOf(stuck)
			f.addWaiting(s, waitingGrace, "the Helm hook "+hook.Key.String()+", which waits for "+awaited(row.Status, row.Why), row.Why)
			return
		}
	}
	s.isStarting = true
	f.addWaiting(s, hookGrace, "a Helm hook", w.Status.Message)
}

// addBlockedUpdate adds a condition for each pod whose update is postponed. If isUpdating is true, it also adds a condition for
// each pod that cannot start. It adds nothing while an image is being downloaded.
func (f *findings) addBlockedUpdate(s subject, isUpdating bool) {
	if s.Downloading {
		return
	}
	for _, p := range s.pods {
		row := status.RowOf(p)
		cannotStart := agentapi.StateOf(p) == agentapi.PodCannotStart || p.Status.Phase == corev1.PodPending && p.Status.Reason != ""
		i := slices.IndexFunc(p.Status.Conditions, func(c corev1.PodCondition) bool { return c.Type == pod.ConditionUpdatePending })
		// Every update is postponed briefly, while its images are checked.
		s.isStarting = i >= 0 && s.Now.Sub(p.Status.Conditions[i].LastTransitionTime.Time) < confirmDelay
		switch {
		case i >= 0:
			f.addWaiting(s, waitingGrace, awaited(p.Status.Conditions[i].Reason, p.Status.Conditions[i].Message), row.Why)
		case isUpdating && cannotStart:
			f.addWaiting(s, waitingGrace, awaited(row.Status, row.Why), row.Why)
		}
	}
}
