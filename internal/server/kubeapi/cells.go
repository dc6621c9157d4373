package kubeapi

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/duration"
	podutil "k8s.io/kubernetes/pkg/api/v1/pod"
	corehelper "k8s.io/kubernetes/pkg/apis/core/v1/helper"
	"k8s.io/utils/ptr"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/podsync/diagnosis"
)

// The API server's placeholders in Tables.
const none, unset = "<none>", "<unset>"

func age(t metav1.Time) string {
	if t.IsZero() {
		return "<unknown>"
	}
	return duration.HumanDuration(time.Since(t.Time))
}

// abridged joins the first three items.
func abridged(items []string) string {
	if more := len(items) - 3; more > 0 {
		return fmt.Sprintf("%s + %d more...", strings.Join(items[:3], ","), more)
	}
	return cmp.Or(strings.Join(items, ","), unset)
}

func ratio[A, B int | int32](have A, want B) string { return fmt.Sprintf("%d/%d", have, want) }

func podCells(p *corev1.Pod) []any {
	row, gates := diagnosis.RowOf(p), none
	var restarted metav1.Time
	for _, s := range slices.Concat(p.Status.InitContainerStatuses, p.Status.ContainerStatuses) {
		if last := s.LastTerminationState.Terminated; last != nil && restarted.Before(&last.FinishedAt) {
			restarted = last.FinishedAt
		}
	}
	restarts := strconv.Itoa(int(row.Restarts))
	if row.Restarts > 0 && !restarted.IsZero() {
		restarts += " (" + age(restarted) + " ago)"
	}
	if all := p.Spec.ReadinessGates; len(all) > 0 {
		gates = ratio(len(slices.DeleteFunc(slices.Clone(all), func(g corev1.PodReadinessGate) bool {
			_, c := podutil.GetPodCondition(&p.Status, g.ConditionType)
			return c == nil || c.Status != corev1.ConditionTrue
		})), len(all))
	}
	return []any{ratio(row.Ready, row.Total), row.Status, restarts, cmp.Or(p.Status.PodIP, none), cmp.Or(p.Spec.NodeName, none), none, gates}
}

// withTemplate appends the wide columns of a workload.
func withTemplate(t *corev1.PodTemplateSpec, selector *metav1.LabelSelector, cells ...any) []any {
	var names, images []string
	for i := range t.Spec.Containers {
		names, images = append(names, t.Spec.Containers[i].Name), append(images, t.Spec.Containers[i].Image)
	}
	return append(cells, strings.Join(names, ","), strings.Join(images, ","), metav1.FormatLabelSelector(selector))
}

func deploymentCells(o *appsv1.Deployment) []any {
	s := &o.Status
	return withTemplate(&o.Spec.Template, o.Spec.Selector,
		ratio(s.ReadyReplicas, apps.CountOrDefault(o.Spec.Replicas)), s.UpdatedReplicas, s.AvailableReplicas)
}

func replicaSetCells(o *appsv1.ReplicaSet) []any {
	return withTemplate(&o.Spec.Template, o.Spec.Selector, apps.CountOrDefault(o.Spec.Replicas), o.Status.Replicas, o.Status.ReadyReplicas)
}

func rcCells(o *corev1.ReplicationController) []any {
	return withTemplate(o.Spec.Template, &metav1.LabelSelector{MatchLabels: o.Spec.Selector},
		apps.CountOrDefault(o.Spec.Replicas), o.Status.Replicas, o.Status.ReadyReplicas)
}

func statefulSetCells(o *appsv1.StatefulSet) []any {
	return withTemplate(&o.Spec.Template, o.Spec.Selector, ratio(o.Status.ReadyReplicas, apps.CountOrDefault(o.Spec.Replicas)))
}

func daemonSetCells(o *appsv1.DaemonSet) []any {
	s := &o.Status
	return withTemplate(&o.Spec.Template, o.Spec.Selector, s.DesiredNumberScheduled, s.CurrentNumberScheduled, s.NumberReady,
		s.UpdatedNumberScheduled, s.NumberAvailable, labels.FormatLabels(o.Spec.Template.Spec.NodeSelector))
}

func jobCells(o *batchv1.Job) []any {
	state, completions, took := "Running", ratio(o.Status.Succeeded, apps.CountOrDefault(o.Spec.Completions)), ""
	for _, c := range o.Status.Conditions {
		if c.Status == corev1.ConditionTrue {
			state = string(c.Type)
		}
	}
	if parallel := apps.CountOrDefault(o.Spec.Parallelism); o.Spec.Completions == nil && parallel > 1 {
		completions += fmt.Sprintf(" of %d", parallel)
	}
	if start := o.Status.StartTime; start != nil {
		took = duration.HumanDuration(ptr.Deref(o.Status.CompletionTime, metav1.Now()).Sub(start.Time))
	}
	return withTemplate(&o.Spec.Template, o.Spec.Selector, state, completions, took)
}

func cronJobCells(o *batchv1.CronJob) []any {
	last, suspend, job := none, "False", &o.Spec.JobTemplate.Spec
	if at := o.Status.LastScheduleTime; at != nil {
		last = age(*at)
	}
	if ptr.Deref(o.Spec.Suspend, false) {
		suspend = "True"
	}
	return withTemplate(&job.Template, job.Selector, o.Spec.Schedule, ptr.Deref(o.Spec.TimeZone, none), suspend, len(o.Status.Active), last)
}

func serviceCells(o *corev1.Service) []any {
	var external, ports []string
	for _, ingress := range o.Status.LoadBalancer.Ingress {
		external = append(external, ingress.IP)
	}
	for _, p := range o.Spec.Ports {
		ports = append(ports, strings.Replace(fmt.Sprintf("%d:%d/%s", p.Port, p.NodePort, p.Protocol), ":0/", "/", 1))
	}
	missing := none
	if o.Spec.Type == corev1.ServiceTypeLoadBalancer {
		missing = "<pending>"
	}
	external = append(external, o.Spec.ExternalIPs...)
	return []any{
		o.Spec.Type, cmp.Or(o.Spec.ClusterIP, none), cmp.Or(o.Spec.ExternalName, strings.Join(external, ","), missing),
		cmp.Or(strings.Join(ports, ","), none), labels.FormatLabels(o.Spec.Selector),
	}
}

func sliceCells(o *discoveryv1.EndpointSlice) []any {
	var ports, addresses []string
	for _, p := range o.Ports {
		if p.Port != nil {
			ports = append(ports, strconv.Itoa(int(*p.Port)))
		}
	}
	for _, e := range o.Endpoints {
		addresses = append(addresses, e.Addresses...)
	}
	return []any{o.AddressType, abridged(ports), abridged(addresses)}
}

func eventCells(e *corev1.Event) []any {
	o := &e.InvolvedObject
	return []any{
		age(e.LastTimestamp), e.Type, e.Reason, strings.ToLower(o.Kind) + "/" + o.Name, o.FieldPath, e.Source.Component + ", " + e.Source.Host,
		strings.TrimSpace(e.Message), age(e.FirstTimestamp), e.Count,
	}
}

func claimCells(o *corev1.PersistentVolumeClaim) []any {
	capacity := ""
	if size, bound := o.Status.Capacity[corev1.ResourceStorage]; bound {
		capacity = size.String()
	}
	return []any{
		o.Status.Phase, o.Spec.VolumeName, capacity, corehelper.GetAccessModesAsString(o.Status.AccessModes),
		ptr.Deref(o.Spec.StorageClassName, ""), ptr.Deref(o.Spec.VolumeAttributesClassName, unset), ptr.Deref(o.Spec.VolumeMode, unset),
	}
}

func nodeCells(o *corev1.Node) []any {
	state, address, info := "NotReady", none, &o.Status.NodeInfo
	for _, c := range o.Status.Conditions {
		if c.Type == corev1.NodeReady && c.Status == corev1.ConditionTrue {
			state = "Ready"
		}
	}
	if o.Spec.Unschedulable {
		state += ",SchedulingDisabled"
	}
	var roles []string
	for label := range o.Labels {
		if role, ok := strings.CutPrefix(label, "node-role.kubernetes.io/"); ok {
			roles = append(roles, role)
		}
	}
	slices.Sort(roles)
	if all := o.Status.Addresses; len(all) > 0 && all[0].Type == corev1.NodeInternalIP {
		address = all[0].Address
	}
	return []any{
		state, cmp.Or(strings.Join(roles, ","), none), info.KubeletVersion, address, none, info.OSImage,
		info.KernelVersion + " (" + info.Architecture + ")", cmp.Or(info.ContainerRuntimeVersion, "<unknown>"),
	}
}

func configMapCells(o *corev1.ConfigMap) []any { return []any{len(o.Data) + len(o.BinaryData)} }
func secretCells(o *corev1.Secret) []any       { return []any{o.Type, len(o.Data)} }
func namespaceCells(o *corev1.Namespace) []any { return []any{o.Status.Phase} }

func sidecarSetCells(o *kruise.SidecarSet) []any {
	return []any{o.Status.MatchedPods, o.Status.UpdatedPods, o.Status.ReadyPods}
}

func endpointsCells(e *corev1.Endpoints) []any {
	var all []string
	for _, subset := range e.Subsets {
		for _, address := range subset.Addresses {
			for _, port := range subset.Ports {
				all = append(all, fmt.Sprint(address.IP, ":", port.Port))
			}
		}
	}
	if len(all) == 0 {
		return []any{none}
	}
	return []any{abridged(all)}
}

func volumeCells(v *corev1.PersistentVolume) []any {
	claim := ""
	if ref := v.Spec.ClaimRef; ref != nil {
		claim = ref.Namespace + "/" + ref.Name
	}
	return []any{v.Spec.Capacity.Storage(), v.Status.Phase, claim, v.Spec.StorageClassName}
}
