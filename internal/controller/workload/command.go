package workload

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
	corev1api "k8s.io/kubernetes/pkg/apis/core/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/pod"
)

// commandTTLSeconds is how long the pod of a finished command Job stays.
const commandTTLSeconds = 3600

// Command is the state of a command Job: a Job that runs one command of the user in a copy of another workload's container.
type Command struct {
	From apps.Key `json:"from"`
	// Directives has the image and the ConfigMap values of a workload that was rolled back when the Job was created, and
	// its kept builds.
	Directives pod.Directives `json:"pins,omitzero"`
	// Admitted means that the Job has had its pod, and must not get another pod.
	Admitted bool `json:"admitted,omitempty"`
}

// decideCommand returns the pod of a command Job. It never replaces an interrupted or a deleted pod, because a repair may not be
// safe to repeat. A decision without a pod means that the Job is over.
func decideCommand(in Input, object *batchv1.Job) Decision {
	out := Decision{State: in.State}
	command := *in.State.Command
	in.OwnedPods = maps.Clone(in.OwnedPods)
	for name, owned := range in.OwnedPods {
		command.Admitted = command.Admitted || owned.Admitted || owned.Terminating
		owned.Interrupted = false
		in.OwnedPods[name] = owned
	}
	j := newJob(&in, &out, object, in.State.Runs[object.Name])
	if len(j.pods) > 0 || !command.Admitted {
		j.decide()
	}
	out.State.Command, out.State.Runs = &command, map[string]Run{object.Name: j.run}
	return out
}

// firstReplica returns the workload's first pod in the version that the pod runs, or would start with.
func (r *reconciler) firstReplica() *corev1.Pod {
	if len(r.regular) == 0 {
		return r.target.pod(r.firstOrdinal)
	}
	first := r.regular[0]
	if first.Postponed { // the desired version cannot start
		return r.in.OwnedPods[first.Pod.Name].Pod
	}
	return first.Pod
}

// NewCommand returns the state of a command Job for the decided workload. An empty container means the default container. The Job
// omits all other containers, which could start a second server, run a migration or never end.
func (d *Decision) NewCommand(
	job, container string, command []string, overrides apps.CommandOverrides, now pod.Timestamp,
) (_ State, omitted []string, _ error) {
	p := d.FirstReplica.DeepCopy()
	from, _ := apps.OwnerOf(p)
	container = cmp.Or(container, p.Annotations[pod.DefaultContainerAnnotation], p.Spec.Containers[0].Name)
	for c := range pod.Containers(&p.Spec) {
		if c.Name != container {
			omitted = append(omitted, c.Name)
		}
	}
	c, _ := pod.Find(&p.Spec, container)
	if c == nil {
		return State{}, nil, fmt.Errorf("container %.80q is not in %s, choose one of: %s", container, from, strings.Join(omitted, ", "))
	}
	directives := d.State.Rollout.ActionFor(d.FirstReplica).Directives
	pins := pod.Directives{Containers: directives.Containers, Mounted: directives.Mounted, Builds: d.State.Kept.Builds}
	overrideUser(c, overrides)
	if overrides.Image != "" {
		pins.Containers, pins.Builds = overrideImage(c, overrides.Image, pins.Containers), nil
	}
	spec := batchv1.JobSpec{
		Template:    commandTemplate(p, commandContainer(p, *c, command)),
		Parallelism: new(int32(1)), BackoffLimit: new(int32(0)), TTLSecondsAfterFinished: new(int32(commandTTLSeconds)),
	}
	return State{
		Command: &Command{From: from, Directives: pins},
		Runs:    map[string]Run{job: {Spec: spec, Started: now}},
	}, omitted, nil
}

// overrideUser sets the user and the group of a container, as far as the overrides have them.
func overrideUser(c *corev1.Container, o apps.CommandOverrides) {
	if o.RunAsUser == nil && o.RunAsGroup == nil {
		return
	}
	sc := cmp.Or(c.SecurityContext, &corev1.SecurityContext{})
	sc.RunAsUser, sc.RunAsGroup = cmp.Or(o.RunAsUser, sc.RunAsUser), cmp.Or(o.RunAsGroup, sc.RunAsGroup)
	if o.RunAsUser != nil && *o.RunAsUser == 0 { // the pod's or the container's runAsNonRoot would refuse the start
		sc.RunAsNonRoot = new(false)
	}
	c.SecurityContext = sc
}

// overrideImage sets the image of a container. It returns the pins without the container's image, which would take precedence.
func overrideImage(c *corev1.Container, image string, pins map[string]pod.Inputs) map[string]pod.Inputs {
	c.Image = image
	if c.ImagePullPolicy != corev1.PullNever { // either other policy may be the default for the previous tag
		c.ImagePullPolicy = ""
		corev1api.SetDefaults_Container(c)
	}
	pins = maps.Clone(pins)
	if pin, isPinned := pins[c.Name]; isPinned {
		pin.ImageID, pin.ImageDigest = "", ""
		pins[c.Name] = pin
	}
	return pins
}

// commandTemplate reduces a pod to one container. The template has no labels, so that no Service selects its pod.
func commandTemplate(p *corev1.Pod, c corev1.Container) corev1.PodTemplateSpec {
	t := corev1.PodTemplateSpec{
		Spec: p.Spec,
		Annotations: apps.WithoutKeys(p.Annotations,
			pod.StoppedAnnotation, pod.RestartAnnotation, pod.RestartOnChangeAnnotation, pod.RestartOnLowerMemoryLimitAnnotation,
			pod.ConfigHashAnnotation, pod.InitFilesAnnotation, pod.DefaultContainerAnnotation, pod.StandbyAnnotation),
	}
	t.Annotations[pod.CommandOfAnnotation] = p.Annotations[apps.Annotation]
	t.Annotations[pod.CommandLabelsAnnotation] = labels.Set(p.Labels).String()
	t.Spec.Containers, t.Spec.InitContainers = []corev1.Container{c}, nil
	t.Spec.RestartPolicy = corev1.RestartPolicyNever
	t.Spec.ReadinessGates, t.Spec.Subdomain = nil, ""
	t.Spec.Volumes = slices.DeleteFunc(t.Spec.Volumes, func(v corev1.Volume) bool {
		return !slices.ContainsFunc(c.VolumeMounts, func(m corev1.VolumeMount) bool { return m.Name == v.Name }) &&
			!slices.ContainsFunc(c.VolumeDevices, func(d corev1.VolumeDevice) bool { return d.Name == v.Name })
	})
	return t
}

// commandContainer makes a container of p run a command, and removes the fields that only suit a server.
func commandContainer(p *corev1.Pod, c corev1.Container, command []string) corev1.Container {
	c.Command, c.Args = nil, nil
	for _, word := range command {
		c.Command = append(c.Command, strings.ReplaceAll(word, "$", "$$")) // as with exec, $(VAR) and $$ arrive unchanged
	}
	c.StartupProbe, c.ReadinessProbe, c.LivenessProbe = nil, nil, nil
	c.Ports, c.Lifecycle = nil, nil
	c.RestartPolicy, c.RestartPolicyRules, c.ResizePolicy = nil, nil, nil
	c.Stdin, c.StdinOnce, c.TTY = false, false, false
	for i, v := range c.Env {
		if v.ValueFrom == nil || v.ValueFrom.FieldRef == nil {
			continue
		}
		// The Job's pod lacks the labels that such a variable reads.
		if label, isLabel := strings.CutPrefix(v.ValueFrom.FieldRef.FieldPath, "metadata.labels['"); isLabel {
			c.Env[i] = corev1.EnvVar{Name: v.Name, Value: p.Labels[strings.TrimSuffix(label, "']")]}
		}
	}
	return c
}
