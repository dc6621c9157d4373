package plan

import (
	"fmt"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// restartAll implements the RestartAllContainers rule and reports whether such a restart is in progress. It stops and
// removes the containers, but keeps the sandbox, IPs and volumes. The pod is then initialized again.
func (b *builder) restartAll() bool {
	if b.rec.RestartAll == nil {
		trigger := b.restartAllTrigger()
		if trigger == nil {
			return false
		}
		b.rec.RestartAll = trigger
		b.recordEvent(trigger.Trigger, corev1.EventTypeNormal, "RestartingAllContainers",
			fmt.Sprintf("Container %s exited with a code that restarts all containers of the pod", trigger.Trigger))
	}
	b.setWaiting("", "RestartingAllContainers", "the exit of container "+b.rec.RestartAll.Trigger+" restarts all containers")
	if b.stopForRestartAll() || b.removeForRestartAll() {
		return true
	}
	b.resetExits()
	return false
}

// restartAllTrigger finds a container whose last exit in the active sandbox matches a RestartAllContainers rule. It
// ignores instances that were stopped for replacement. resetExits keeps an exit from triggering twice.
func (b *builder) restartAllTrigger() *pod.RestartAll {
	for _, list := range [][]corev1.Container{b.Pod.Spec.Containers, b.Pod.Spec.InitContainers} {
		for i := range list {
			c := &list[i]
			e := b.rec.Container(c.Name).Exit
			if e == nil || e.Replaced || e.SandboxID != b.sandbox.ID {
				continue
			}
			if action, _ := pod.MatchRule(c, e.ExitCode); action == corev1.ContainerRestartRuleActionRestartAllContainers {
				return &pod.RestartAll{Trigger: c.Name, TriggerID: e.ContainerID, Started: b.Now}
			}
		}
	}
	return nil
}

// stopForRestartAll stops the normal containers, then the init containers.
func (b *builder) stopForRestartAll() bool {
	for _, init := range []bool{false, true} {
		pending := false
		for _, c := range b.restartAllTargets() {
			isInit := c.Kind == pod.KindInit || c.Kind == pod.KindSidecar
			if c.Live() && isInit == init {
				pending = true
				b.stopContainer(c, 0, fmt.Sprintf("Container %s is restarted with all containers of the pod", c.Name))
			}
		}
		if pending {
			return true
		}
	}
	return false
}

// removeForRestartAll removes the stopped containers, the trigger last. Their logs are kept.
func (b *builder) removeForRestartAll() bool {
	for _, trigger := range []bool{false, true} {
		pending := false
		for _, c := range b.restartAllTargets() {
			if (c.Name == b.rec.RestartAll.Trigger) == trigger {
				pending = true
				b.removeContainer(c, "")
			}
		}
		if pending {
			return true
		}
	}
	return false
}

func (b *builder) restartAllTargets() []pod.Container {
	var targets []pod.Container
	for _, c := range b.Observed.Containers {
		c.Kind = pod.KindOf(&b.Pod.Spec, c.Name)
		if c.SandboxID == b.sandbox.ID && c.Kind != pod.KindEphemeral {
			targets = append(targets, c)
		}
	}
	return targets
}

// resetExits makes the pod start from its first init container. Exits become last termination states, and still count
// for the back-off.
func (b *builder) resetExits() {
	for name, cr := range b.rec.Containers {
		if pod.KindOf(&b.Pod.Spec, name) == pod.KindEphemeral {
			continue
		}
		if cr.Exit != nil {
			cr.Previous, cr.Exit = cr.Exit, nil
		}
		cr.LaunchedIn = ""
		b.rec.SetContainer(name, cr)
	}
	b.rec.Initialized = pod.Initialization{}
	b.rec.RestartAll = nil
}
