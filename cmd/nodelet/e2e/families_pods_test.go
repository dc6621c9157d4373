package e2e

import (
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// part is a container of a pod of the stories.
type part func(p *corev1.Pod)

// with changes a container.
type with func(c *corev1.Container)

// pod makes the pod of the story. In its scripts LOG is the file that the
// containers write to, and LOG-x one that touch("x") makes.
func (s *scene) pod(policy corev1.RestartPolicy, parts ...part) *corev1.Pod {
	p := &corev1.Pod{
		TypeMeta:   metav1.TypeMeta{APIVersion: "v1", Kind: "Pod"},
		ObjectMeta: metav1.ObjectMeta{Name: s.name},
		Spec: corev1.PodSpec{
			RestartPolicy:                 policy,
			TerminationGracePeriodSeconds: new(int64(30)),
			Volumes:                       []corev1.Volume{{Name: "out", VolumeSource: corev1.VolumeSource{HostPath: &corev1.HostPathVolumeSource{Path: s.n.out}}}},
		},
	}
	for _, add := range parts {
		add(p)
	}
	for _, list := range [][]corev1.Container{p.Spec.InitContainers, p.Spec.Containers} {
		for i := range list {
			s.finish(&list[i])
		}
	}
	return p
}

// finish puts in what all containers have.
func (s *scene) finish(c *corev1.Container) {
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

func container(name, script string, changes []with) corev1.Container {
	c := corev1.Container{Name: name, Image: imageOne, Command: []string{"sh", "-c", script}}
	for _, change := range changes {
		change(&c)
	}
	return c
}

// normal is a normal container that runs a script.
func normal(name, script string, changes ...with) part {
	return func(p *corev1.Pod) { p.Spec.Containers = append(p.Spec.Containers, container(name, script, changes)) }
}

// initial is an init container.
func initial(name, script string, changes ...with) part {
	return func(p *corev1.Pod) {
		p.Spec.InitContainers = append(p.Spec.InitContainers, container(name, script, changes))
	}
}

// sidecar is an init container that runs on.
func sidecar(name, script string, changes ...with) part {
	return initial(name, script, append(changes, func(c *corev1.Container) { c.RestartPolicy = new(corev1.ContainerRestartPolicyAlways) })...)
}

func grace(seconds int64) part {
	return func(p *corev1.Pod) { p.Spec.TerminationGracePeriodSeconds = &seconds }
}

func deadline(seconds int64) part {
	return func(p *corev1.Pod) { p.Spec.ActiveDeadlineSeconds = &seconds }
}

// stays writes its name, and name-term when it is asked to end, and then ends with
// a code.
func stays(name string, code int) string {
	return fmt.Sprintf("trap 'echo %s-term >> LOG; exit %d' TERM; echo %s >> LOG; sleep 100000 & wait", name, code, name)
}

// deaf writes its name and does not end when it is asked to.
func deaf(name string) string {
	return fmt.Sprintf("trap '' TERM; echo %s >> LOG; while true; do sleep 0.2; done", name)
}

// once writes its name and ends with a code.
func once(name string, code int) string { return fmt.Sprintf("echo %s >> LOG; exit %d", name, code) }

// until writes its name, waits for a file, writes name-end and ends with a code.
func until(name, file string, code int) string {
	return fmt.Sprintf("echo %s >> LOG; while test ! -e LOG-%s; do sleep 0.1; done; echo %s-end >> LOG; exit %d", name, file, name, code)
}

// flaky fails the first time.
func flaky(name string) string {
	return fmt.Sprintf("echo %s >> LOG; if test -e LOG-%s; then exit 0; fi; touch LOG-%s; exit 1", name, name, name)
}

func shell(script string) *corev1.ExecAction {
	return &corev1.ExecAction{Command: []string{"sh", "-c", script}}
}

func postStart(script string) with {
	return func(c *corev1.Container) {
		hooks(c).PostStart = &corev1.LifecycleHandler{Exec: shell(script)}
	}
}

func preStop(script string) with {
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

// exists is a probe that asks each second whether a file is there.
func exists(file string, failures int32) *corev1.Probe {
	return &corev1.Probe{
		ProbeHandler:  corev1.ProbeHandler{Exec: &corev1.ExecAction{Command: []string{"test", "-e", "LOG-" + file}}},
		PeriodSeconds: 1, FailureThreshold: failures, TimeoutSeconds: 20, // the machine may be busy
	}
}

func startup(file string, failures int32) with {
	return func(c *corev1.Container) { c.StartupProbe = exists(file, failures) }
}

func liveness(file string, failures int32) with {
	return func(c *corev1.Container) { c.LivenessProbe = exists(file, failures) }
}

func image(ref string) with { return func(c *corev1.Container) { c.Image = ref } }

// runs gives a container another command, which other stories may share.
func runs(words ...string) with {
	return func(c *corev1.Container) { c.Command = slices.Clone(words) }
}

func memory(limit string) with {
	return func(c *corev1.Container) {
		c.Resources.Limits = corev1.ResourceList{corev1.ResourceMemory: resource.MustParse(limit)}
	}
}

// restartsAll lets an exit code restart all containers of the pod.
func restartsAll(code int32) with {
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

// swapped returns the pod with other images of some containers.
func swapped(p *corev1.Pod, ref string, names ...string) *corev1.Pod {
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

// of returns the status of a container.
func of(p *corev1.Pod, name string) corev1.ContainerStatus {
	for _, list := range [][]corev1.ContainerStatus{p.Status.InitContainerStatuses, p.Status.ContainerStatuses} {
		for _, s := range list {
			if s.Name == name {
				return s
			}
		}
	}
	return corev1.ContainerStatus{}
}

// endOf returns how a container ended; nothing while it has not.
func endOf(p *corev1.Pod, name string) corev1.ContainerStateTerminated {
	if end := of(p, name).State.Terminated; end != nil {
		return *end
	}
	return corev1.ContainerStateTerminated{Reason: "it has not ended"}
}

func waitsFor(p *corev1.Pod, name string) string {
	if w := of(p, name).State.Waiting; w != nil {
		return w.Reason
	}
	return ""
}

// policies plays a story under each restart policy.
func policies(name string, play func(s *scene, policy corev1.RestartPolicy)) []story {
	var list []story
	for _, policy := range []corev1.RestartPolicy{corev1.RestartPolicyAlways, corev1.RestartPolicyOnFailure, corev1.RestartPolicyNever} {
		list = append(list, story{name + " " + strings.ToLower(string(policy)), func(s *scene) { play(s, policy) }})
	}
	return list
}

// aWhile is how long something must not come for it to count as not coming.
const aWhile = 1500 * time.Millisecond
