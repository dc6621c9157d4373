package activity

import (
	"cmp"
	"fmt"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/diagnosis"
	"nodelet.dev/nodelet/probes"
)

// maxFailureRunes limits the output of a probe or a hook in a pod's reason. Its event has more.
const maxFailureRunes = 200

// containerFailures has the failures of a container that its status in the API omits. They are not stored.
type containerFailures struct {
	// probes has the last run of each kind, unless that passed.
	probes map[pod.ProbeKind]probeRun
	hook   string
	// lastStop has the fields StoppedFor and StoppedBy.
	lastStop diagnosis.Diagnosis
	// stopAnswer is the last output of the probe for which the last instance was stopped.
	stopAnswer string
}

type probeRun struct {
	couldRun bool
	output   string
}

func (t *Tracker) updateFailures(uid types.UID, container string, f func(*containerFailures)) {
	t.update(uid, func(p *podActivity) {
		if p.failures[container] == nil {
			p.failures[container] = &containerFailures{probes: map[pod.ProbeKind]probeRun{}}
		}
		f(p.failures[container])
	})
}

// RecordProbe records the result of one run of a probe. The event with its output follows.
func (t *Tracker) RecordProbe(uid types.UID, container string, kind pod.ProbeKind, r probes.Result) {
	t.updateFailures(uid, container, func(f *containerFailures) {
		if r == probes.Success {
			delete(f.probes, kind)
		} else {
			f.probes[kind] = probeRun{r != probes.None, f.probes[kind].output}
		}
	})
}

// RecordProbeEvent adds the output to a failed run. What a program has written is kept as it is.
func (t *Tracker) RecordProbeEvent(p *corev1.Pod, e probes.Event) {
	output := cmp.Or(strings.TrimSpace(e.Output), "no output")
	spec, _ := pod.Find(&p.Spec, e.Container)
	if e.Err != nil {
		output = pod.CauseOf(e.Err).String()
	} else if spec != nil && reportsNetworkErrors(pod.ProbeOf(spec, e.Kind)) {
		output = pod.ShortenRuntimeMessage(output)
	}
	t.updateFailures(p.UID, e.Container, func(f *containerFailures) {
		if run, hasFailed := f.probes[e.Kind]; hasFailed {
			f.probes[e.Kind] = probeRun{run.couldRun, truncate(output)}
		}
	})
}

// reportsNetworkErrors reports whether the output of a probe comes from Go's network library, and not from the probed program.
func reportsNetworkErrors(p *corev1.Probe) bool {
	return p != nil && (p.HTTPGet != nil || p.TCPSocket != nil)
}

// RecordHookFailure records the message of the event for a failed postStart hook.
func (t *Tracker) RecordHookFailure(uid types.UID, container, message string) {
	t.updateFailures(uid, container, func(f *containerFailures) { f.hook = truncate(message) })
}

func truncate(output string) string { return fmt.Sprintf("%.*s", maxFailureRunes, output) }

// recordStop keeps the failure for which an instance was stopped, and forgets the others.
func (t *Tracker) recordStop(p *corev1.Pod, container string, exit *pod.Exit) {
	t.updateFailures(p.UID, container, func(f *containerFailures) {
		stop, answer := diagnosis.Diagnosis{StoppedFor: f.hook}, ""
		for _, kind := range []pod.ProbeKind{pod.Startup, pod.Liveness} {
			if run := f.probes[kind]; run.couldRun && run.output != "" {
				stop.StoppedBy, stop.StoppedFor = kind, strings.ToLower(kind.String())+" probe failed: "+run.output
				answer = run.output
			}
		}
		*f = containerFailures{probes: map[pod.ProbeKind]probeRun{}}
		if exit.Unhealthy {
			f.lastStop, f.stopAnswer = stop, answer
		}
	})
}

// LastProbeAnswer returns the last output of the probe that has stopped a container or keeps it unready, or "".
func (t *Tracker) LastProbeAnswer(uid types.UID, container string) (answer string) {
	t.update(uid, func(p *podActivity) {
		if f := p.failures[container]; f != nil {
			answer = cmp.Or(f.stopAnswer, f.probes[pod.Startup].output, f.probes[pod.Readiness].output)
		}
	})
	return answer
}

// Diagnose returns what probes and hooks have reported about a container.
func (t *Tracker) Diagnose(uid types.UID, container string) (out diagnosis.Diagnosis) {
	t.update(uid, func(p *podActivity) {
		f := p.failures[container]
		if f == nil {
			return
		}
		out = f.lastStop
		for _, kind := range []pod.ProbeKind{pod.Readiness, pod.Liveness, pod.Startup} {
			switch run := f.probes[kind]; {
			case run.output == "":
			case !run.couldRun:
				out.ProbeError = strings.ToLower(kind.String()) + " probe cannot run: " + run.output
			case kind != pod.Liveness:
				out.ProbeFailure = run.output
			}
		}
	})
	return out
}
