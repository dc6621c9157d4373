package e2e

import (
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
)

// podOption adds a container or a setting to a scenario's pod.
type podOption func(p *corev1.Pod)

// containerOption modifies a container.
type containerOption func(c *corev1.Container)

// pod builds the scenario's pod. In scripts, LOG stands for the pod's output file, and LOG-x for the file that
// touch("x") creates.
func (s *scenarioT) pod(policy corev1.RestartPolicy, parts ...podOption) *corev1.Pod {
	p := &corev1.Pod{
		APIVersion: "v1", Kind: "Pod",
		Name: s.name,
		Spec: corev1.PodSpec{
			RestartPolicy:                 policy,
			TerminationGracePeriodSeconds: new(int64(30)),
			Volumes:                       []corev1.Volume{{Name: "out", HostPath: &corev1.HostPathVolumeSource{Path: s.n.outDir}}},
		},
	}
	for _, add := range parts {
		add(p)
	}
	for _, list := range [][]corev1.Container{p.Spec.InitContainers, p.Spec.Containers} {
		for i := range list {
			s.completeContainer(&list[i])
		}
	}
	return p
}

// completeContainer mounts the output directory and expands LOG in all commands.
func (s *scenarioT) completeContainer(c *corev1.Container) {
	c.VolumeMounts = []corev1.VolumeMount{{Name: "out", MountPath: "/out"}}
	handlers := [][]string{c.Command}
	if l := c.Lifecycle; l != nil {
		for _, h := range []*corev1.LifecycleHandler{l.PostStart, l.PreStop} {
			if h != nil && h.Exec != nil {
				handlers = append(handlers, h.Exec.Command)
			}
		}
	}
	for _, probe := range []*corev1.Probe{c.StartupProbe, c.LivenessProbe, c.ReadinessProbe} {
		if probe != nil {
			handlers = append(handlers, probe.Exec.Command)
		}
	}
	for _, words := range handlers {
		for i := range words {
			words[i] = strings.ReplaceAll(words[i], "LOG", "/out/"+s.name)
		}
	}
}

func container(name, script string, changes []containerOption) corev1.Container {
	c := corev1.Container{Name: name, Image: imageOne, Command: []string{"sh", "-c", script}}
	for _, change := range changes {
		change(&c)
	}
	return c
}

// regular adds a regular container that runs a script.
func regular(name, script string, changes ...containerOption) podOption {
	return func(p *corev1.Pod) { p.Spec.Containers = append(p.Spec.Containers, container(name, script, changes)) }
}

func initContainer(name, script string, changes ...containerOption) podOption {
	return func(p *corev1.Pod) {
		p.Spec.InitContainers = append(p.Spec.InitContainers, container(name, script, changes))
	}
}

// sidecar adds a restartable init container.
func sidecar(name, script string, changes ...containerOption) podOption {
	return initContainer(name, script, append(changes, func(c *corev1.Container) { c.RestartPolicy = new(corev1.ContainerRestartPolicyAlways) })...)
}

func grace(seconds int64) podOption {
	return func(p *corev1.Pod) { p.Spec.TerminationGracePeriodSeconds = &seconds }
}

func deadline(seconds int64) podOption {
	return func(p *corev1.Pod) { p.Spec.ActiveDeadlineSeconds = &seconds }
}

// runUntilTerm returns a script that logs name and waits. On SIGTERM it logs name-term and exits with code.
func runUntilTerm(name string, code int) string {
	return fmt.Sprintf("trap 'echo %s-term >> LOG; exit %d' TERM; echo %s >> LOG; sleep 100000 & wait", name, code, name)
}

// ignoreTerm returns a script that logs name and ignores SIGTERM.
func ignoreTerm(name string) string {
	return fmt.Sprintf("trap '' TERM; echo %s >> LOG; while true; do sleep 0.2; done", name)
}

// exitWith returns a script that logs name and exits with code.
func exitWith(name string, code int) string {
	return fmt.Sprintf("echo %s >> LOG; exit %d", name, code)
}

// runUntilFile returns a script that logs name, waits for a file, logs name-end and exits with code.
func runUntilFile(name, file string, code int) string {
	return fmt.Sprintf("echo %s >> LOG; while test ! -e LOG-%s; do sleep 0.1; done; echo %s-end >> LOG; exit %d", name, file, name, code)
}

// failOnce returns a script that fails only on its first run.
func failOnce(name string) string {
	return fmt.Sprintf("echo %s >> LOG; if test -e LOG-%s; then exit 0; fi; touch LOG-%s; exit 1", name, name, name)
}

func shell(script string) *corev1.ExecAction {
	return &corev1.ExecAction{Command: []string{"sh", "-c", script}}
}

func postStart(script string) containerOption {
	return func(c *corev1.Container) {
		hooks(c).PostStart = &corev1.LifecycleHandler{Exec: shell(script)}
	}
}

func preStop(script string) containerOption {
	return func(c *corev1.Container) {
		hooks(c).PreStop = &corev1.LifecycleHandler{Exec: shell(script)}
	}
}

func hooks(c *corev1.Container) *corev1.Lifecycle {
	if c.Lifecycle == nil {
		c.Lifecycle = &corev1.Lifecycle{}
	}
	return c.Lifecycle
}

// fileProbe returns a probe that tests for a file every second.
func fileProbe(file string, failures int32) *corev1.Probe {
	return &corev1.Probe{
		Exec:          &corev1.ExecAction{Command: []string{"test", "-e", "LOG-" + file}},
		PeriodSeconds: 1, FailureThreshold: failures, TimeoutSeconds: 20, // the machine may be busy
	}
}

func startupProbe(file string, failures int32) containerOption {
	return func(c *corev1.Container) { c.StartupProbe = fileProbe(file, failures) }
}

func livenessProbe(file string, failures int32) containerOption {
	return func(c *corev1.Container) { c.LivenessProbe = fileProbe(file, failures) }
}

func image(ref string) containerOption { return func(c *corev1.Container) { c.Image = ref } }

// withCommand overrides the command. It copies the slice, which scenarios may share.
func withCommand(words ...string) containerOption {
	return func(c *corev1.Container) { c.Command = slices.Clone(words) }
}

func memory(limit string) containerOption {
	return func(c *corev1.Container) {
		c.Resources.Limits = corev1.ResourceList{corev1.ResourceMemory: resource.MustParse(limit)}
	}
}

// restartsAll lets an exit code restart all containers of the pod.
func restartsAll(code int32) containerOption {
	return func(c *corev1.Container) {
		if c.RestartPolicy == nil {
			c.RestartPolicy = new(corev1.ContainerRestartPolicyNever)
		}
		c.RestartPolicyRules = []corev1.ContainerRestartRule{{
			Action:    corev1.ContainerRestartRuleActionRestartAllContainers,
			ExitCodes: &corev1.ContainerRestartRuleOnExitCodes{Operator: corev1.ContainerRestartRuleOnExitCodesOpIn, Values: []int32{code}},
		}}
	}
}

// withImage returns a copy of the pod in which the named containers use the image ref.
func withImage(p *corev1.Pod, ref string, names ...string) *corev1.Pod {
	p = p.DeepCopy()
	for _, list := range [][]corev1.Container{p.Spec.InitContainers, p.Spec.Containers} {
		for i := range list {
			for _, name := range names {
				if list[i].Name == name {
					list[i].Image = ref
				}
			}
		}
	}
	return p
}

// statusOf returns the status of a container.
func statusOf(p *corev1.Pod, name string) corev1.ContainerStatus {
	for _, list := range [][]corev1.ContainerStatus{p.Status.InitContainerStatuses, p.Status.ContainerStatuses} {
		for _, s := range list {
			if s.Name == name {
				return s
			}
		}
	}
	return corev1.ContainerStatus{}
}

// terminatedState returns a container's terminated state, or a placeholder if it has none.
func terminatedState(p *corev1.Pod, name string) corev1.ContainerStateTerminated {
	if end := statusOf(p, name).State.Terminated; end != nil {
		return *end
	}
	return corev1.ContainerStateTerminated{Reason: "not terminated"}
}

func waitingReason(p *corev1.Pod, name string) string {
	if w := statusOf(p, name).State.Waiting; w != nil {
		return w.Reason
	}
	return ""
}

// forEachPolicy returns one scenario for each restart policy.
func forEachPolicy(name string, run func(s *scenarioT, policy corev1.RestartPolicy)) []scenario {
	var list []scenario
	for _, policy := range []corev1.RestartPolicy{corev1.RestartPolicyAlways, corev1.RestartPolicyOnFailure, corev1.RestartPolicyNever} {
		list = append(list, scenario{name + " " + strings.ToLower(string(policy)), func(s *scenarioT) { run(s, policy) }})
	}
	return list
}

// quietPeriod is how long a test watches to conclude that something does not happen.
const quietPeriod = 1500 * time.Millisecond
