package sim

import (
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	apiequality "k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
)

// Many checks compare the runtime with what a worker received, because a worker cannot act on a request earlier. They
// would miss a request that the pod manager drops, changes or invents. The checks in this file close that gap: their
// expectations come from the user and the API server.

// onManifestsDelivered records the manifests that the agent now receives, and checks that it obeys removals and stops.
func (t *oracle) onManifestsDelivered() {
	u := t.w.user
	for _, key := range sortedByKey(u.desired) {
		m := u.desired[key]
		if t.delivered[key] != m && pod.Stopped(m.pod) {
			t.expectStopped(key, m)
		}
		t.delivered[key] = m
	}
	for key := range t.delivered {
		if u.desired[key] == nil {
			t.delivered[key] = nil
		}
	}
	for _, uid := range t.order {
		p := t.pods[uid]
		if m, declaredOnce := t.delivered[p.key]; declaredOnce && m == nil && !pod.FromCluster(p.pod) {
			t.expectRemoved(p)
		}
	}
}

// expectRemoved checks that the pod of a removed manifest terminates in time.
func (t *oracle) expectRemoved(p *podOracle) {
	if seconds, overridden := t.w.user.gracePeriods[p.key]; overridden {
		grace := time.Duration(seconds) * time.Second
		p.overriddenDeadline = max(p.overriddenDeadline, t.w.now+grace)
		t.expectTerminated(p, grace, "the user")
		return
	}
	// A removal without an override does not shorten an earlier override.
	grace := time.Duration(pod.GracePeriod(p.pod)) * time.Second
	t.expectTerminated(p, max(grace, p.overriddenDeadline-t.w.now), "the user")
}

// expectTerminated checks that no container of a pod outlives a grace period that begins now (INV-5).
func (t *oracle) expectTerminated(p *podOracle, grace time.Duration, requester string) {
	if len(t.runningContainers(p.uid)) == 0 {
		return
	}
	requestedAt := t.w.now
	t.w.after(grace+terminationBound, func() {
		if p.faultsUntil >= requestedAt {
			return
		}
		for _, c := range t.runningContainers(p.uid) {
			t.w.violate("INV-5", "%s of %s still runs %v after %s requested a grace period of %v, without any fault",
				c.ID, p.uid, t.w.now-requestedAt, requester, grace)
		}
	})
}

// expectStopped checks that a pod stops after its manifest got the annotation for that.
func (t *oracle) expectStopped(key types.NamespacedName, m *manifest) {
	requestedAt := t.w.now
	bound := time.Duration(pod.GracePeriod(m.pod))*time.Second + suspendBound
	t.w.after(bound, func() {
		if t.delivered[key] != m {
			return // a later manifest has its own check
		}
		for _, c := range t.w.chaos.runningContainers() {
			if c.key == key && !c.createdExternally && t.pod(c.uid).faultsUntil < requestedAt {
				t.w.violate("suspension", "the user stopped %s %v ago, but %s still runs", key, bound, c.ID)
			}
		}
	})
}

// checkDeletionRequested checks that the agent deletes a bare pod only at the request of its source (INV-21).
func (t *oracle) checkDeletionRequested(p *podOracle) {
	if pod.FromCluster(p.pod) {
		if t.w.cluster.wantsRunning(p.uid) {
			t.w.violate("INV-21", "%s is deleted although the API server still has it", p.uid)
		}
		return
	}
	unedited := p.manifest != nil && p.manifest == t.delivered[p.key]
	if unedited && !p.recordLost && !p.deleted && !t.w.rollouts.rollbackMayReplace(p.uid) {
		t.w.violate("INV-21", "%s is deleted although its manifest has not changed", p.uid)
	}
	p.deleted = true
}

// checkSuspensionRequested checks that the agent suspends a pod only at the user's request. The scenarios with commands or
// evictions have their own checks.
func (t *oracle) checkSuspensionRequested(p *podOracle) {
	w := t.w
	hasOwnChecks := w.commands != nil || w.updates != nil || w.cluster != nil || w.claim != nil
	if hasOwnChecks {
		return
	}
	if !w.user.everStopped[p.key] && !p.wasEvicted {
		w.violate("suspension", "%s is suspended although the user never stopped it", p.uid)
	}
}

// checkRestartRequested checks that the user requested the restart of a container with this token (INV-21).
func (t *oracle) checkRestartRequested(c *container, token string) {
	if t.w.commands != nil || t.w.claim != nil {
		return // see commands.expectRestarts and dataRollbacks.restart
	}
	if r := t.w.releases; r != nil && r.app.restartOnChange && c.Name == r.app.reader {
		return // the annotation is the request
	}
	if name := t.w.user.restarts[token]; name != allContainers && name != c.Name {
		t.w.violate("INV-21", "%s of %s restarts on request %q, which does not name it", c.Name, c.uid, token)
	}
}

// checkMatchesManifest checks that a worker has the pod that the user declared (INV-22). That makes the worker's pod a
// valid expectation for the other convergence checks.
func (w *simulation) checkMatchesManifest(k *worker, declared *corev1.Pod) {
	if text := manifestMismatch(k.pod(), declared); text != "" {
		w.violate("INV-22", "%s differs from its manifest in %s", k.uid, text)
	}
	if k.rec().Phase != pod.PhaseSyncing {
		return // a terminated pod gets no in-place updates
	}
	visitContainers(&declared.Spec, func(want *corev1.Container, _ *string) {
		got, _ := pod.Find(&k.pod().Spec, want.Name)
		if text := containerMismatch(got, want); text != "" {
			w.violate("INV-22", "%s of %s differs from its manifest: %s", want.Name, k.uid, text)
		}
	})
}

// needsReplacement reports whether a pod differs from its manifest in more than the user's in-place edits.
func needsReplacement(got, want *corev1.Pod) bool {
	differs := pod.GracePeriod(got) != pod.GracePeriod(want) || got.Spec.RestartPolicy != want.Spec.RestartPolicy
	for _, c := range slices.Concat(want.Spec.InitContainers, want.Spec.Containers) {
		if old, _ := pod.Find(&got.Spec, c.Name); old == nil || !slices.Equal(old.Args, c.Args) {
			differs = true
		}
	}
	for _, c := range want.Spec.InitContainers {
		old, _ := pod.Find(&got.Spec, c.Name)
		differs = differs || !pod.IsSidecar(&c) && old.Image != c.Image
	}
	for _, c := range want.Spec.EphemeralContainers { // only adding one is an edit in place
		old, _ := pod.Find(&got.Spec, c.Name)
		differs = differs || old != nil && old.Image != c.Image
	}
	return differs
}

func manifestMismatch(got, want *corev1.Pod) string {
	switch {
	case got.Labels["edit"] != want.Labels["edit"]:
		return "its labels"
	case got.Annotations[pod.RestartAnnotation] != want.Annotations[pod.RestartAnnotation]:
		return "its restart request"
	case got.Spec.RestartPolicy != want.Spec.RestartPolicy:
		return "its restart policy"
	case pod.GracePeriod(got) != pod.GracePeriod(want):
		return "its grace period"
	case !apiequality.Semantic.DeepEqual(got.Spec.ActiveDeadlineSeconds, want.Spec.ActiveDeadlineSeconds):
		return "its active deadline"
	}
	return ""
}

func containerMismatch(got, want *corev1.Container) string {
	switch {
	case got == nil:
		return "it is missing"
	case got.Image != want.Image:
		return fmt.Sprintf("image %s, want %s", got.Image, want.Image)
	case !slices.Equal(got.Args, want.Args):
		return fmt.Sprintf("args %v, want %v", got.Args, want.Args)
	case pod.ResourcesOf(&got.Resources) != pod.ResourcesOf(&want.Resources):
		return fmt.Sprintf("resources %v, want %v", pod.ResourcesOf(&got.Resources), pod.ResourcesOf(&want.Resources))
	}
	return ""
}
