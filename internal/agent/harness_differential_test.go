//go:build !race

package agent

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	podutil "k8s.io/kubernetes/pkg/api/v1/pod"
	"sigs.k8s.io/yaml"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
)

// crashingVersion is the version whose containers exit before they become ready.
const crashingVersion = "bad"

type scenario struct {
	Kind string `json:"-"`
	Name string
	// RestartPolicy of a Job's pods; Never by default.
	RestartPolicy corev1.RestartPolicy
	// Init adds an init container that runs until a step makes it exit.
	Init bool
	// HostPort must be unique: the scenarios share one node.
	HostPort int32
	// RollsBack keeps nodelet's default. Other scenarios set on-failure to Hold, which is how Kubernetes behaves.
	RollsBack bool
	Steps     []scenarioStep
}

// scenarioStep is one action and the expected observation once the workload has settled.
type scenarioStep struct {
	// Spec replaces top-level fields of the workload's spec.
	Spec map[string]any
	// Version changes the image tag, which is v1 at first.
	Version string
	// Exit makes the container of the first active pod exit with this code.
	Exit *int32
	// Delete deletes the first pod.
	Delete bool
	// Due passes a CronJob's next scheduled time. Missed does so while the controller is down for at least ten minutes.
	Due, Missed bool
	// SkipTerminationWait ends the step while pods are still terminating.
	SkipTerminationWait bool

	// Kubernetes is the observation in a cluster; see observe.
	Kubernetes string
	// Nodelet is nodelet's observation, if it differs. DocumentedField is the field under which the guide lists the
	// difference.
	Nodelet, DocumentedField string
}

func loadScenarios(t *testing.T) []scenario {
	t.Helper()
	paths, err := filepath.Glob("testdata/differential/*.yaml")
	require.NoError(t, err)
	require.NotEmpty(t, paths)
	var all []scenario
	for _, path := range paths {
		data, err := os.ReadFile(path)
		require.NoError(t, err)
		var list []scenario
		require.NoError(t, yaml.UnmarshalStrict(data, &list), path)
		for _, sc := range list {
			sc.Kind = strings.TrimSuffix(filepath.Base(path), ".yaml")
			all = append(all, sc)
		}
	}
	return all
}

func (sc *scenario) isJobOrCronJob() bool { return strings.HasSuffix(sc.Kind, "Job") }

func (sc *scenario) holds() bool { return !sc.isJobOrCronJob() && !sc.RollsBack }

func apiVersionOf(kind string) string {
	switch kind {
	case "Job", "CronJob":
		return "batch/v1"
	case "Deployment", "ReplicaSet", "StatefulSet", "DaemonSet":
		return "apps/v1"
	}
	return "v1"
}

// specAt returns the fields and the version that the steps up to the given one have set.
func (sc *scenario) specAt(step int) (spec map[string]any, version string) {
	spec, version = map[string]any{}, "v1"
	for _, s := range sc.Steps[:step+1] {
		maps.Copy(spec, s.Spec)
		version = cmp.Or(s.Version, version)
	}
	return spec, version
}

func (sc *scenario) minReady(step int) time.Duration {
	spec, _ := sc.specAt(step)
	seconds, _ := spec["minReadySeconds"].(float64)
	return time.Duration(seconds) * time.Second
}

// manifest returns the workload at a step. A CronJob runs daily at the time of due. With annotate, the version is in a
// template annotation too, so that nodelet has to replace pods instead of updating them in place.
func (sc *scenario) manifest(tb testing.TB, step int, due time.Time, annotate bool) []byte {
	tb.Helper()
	spec, version := sc.specAt(step)
	main := corev1.Container{Name: "main", Image: "app:" + version}
	var template corev1.PodTemplateSpec
	template.Labels = map[string]string{"app": "app"}
	if annotate {
		template.Annotations = map[string]string{"version": version}
	}
	if sc.HostPort != 0 {
		main.Ports = []corev1.ContainerPort{{ContainerPort: 80, HostPort: sc.HostPort}}
	}
	if sc.Init {
		template.Spec.InitContainers = []corev1.Container{{Name: "init", Image: main.Image}}
	}
	if sc.isJobOrCronJob() {
		template.Spec.RestartPolicy = cmp.Or(sc.RestartPolicy, corev1.RestartPolicyNever)
	} else {
		main.ReadinessProbe = &corev1.Probe{InitialDelaySeconds: 2, PeriodSeconds: 3}
		main.ReadinessProbe.Exec = &corev1.ExecAction{Command: []string{"true"}}
		spec["selector"] = map[string]any{"matchLabels": template.Labels}
	}
	template.Spec.Containers = []corev1.Container{main}
	spec["template"] = template
	switch sc.Kind {
	case "ReplicationController":
		spec["selector"] = template.Labels
	case "CronJob":
		zone, err := time.LoadLocation("Asia/Kathmandu")
		require.NoError(tb, err)
		spec["timeZone"], spec["schedule"] = zone.String(), due.In(zone).Format("4 15 * * *")
		spec["jobTemplate"] = map[string]any{"spec": map[string]any{"backoffLimit": 0, "template": template}}
		spec["suspend"] = spec["suspend"] == true
		delete(spec, "template")
	}
	metadata := map[string]any{"name": "app"}
	if sc.holds() {
		metadata["annotations"] = map[string]string{pod.OnFailureAnnotation: apps.OnFailureHold}
	}
	data, err := yaml.Marshal(map[string]any{"apiVersion": apiVersionOf(sc.Kind), "kind": sc.Kind, "metadata": metadata, "spec": spec})
	require.NoError(tb, err)
	return data
}

// lifespan holds the lifecycle timestamps of one image version in one pod. A zero time means that the transition has
// not happened.
type lifespan struct {
	pod, version                       string
	started, available, stopping, gone time.Time
}

// setOnce keeps the first time of a transition.
func setOnce(field *time.Time, at time.Time) {
	if field.IsZero() {
		*field = at
	}
}

func (l *lifespan) end(at time.Time) {
	setOnce(&l.stopping, at)
	setOnce(&l.gone, at)
}

// availableAt counts minReady from a whole second, which is the resolution of a pod's conditions.
func availableAt(seen, ready time.Time, minReady time.Duration) time.Time {
	return seen.Add(max(0, ready.Truncate(time.Second).Add(minReady).Sub(seen)))
}

func inInterval(at, from, until time.Time) bool {
	return !from.IsZero() && !at.Before(from) && (until.IsZero() || at.Before(until))
}

// observe describes what a user has seen since a step began:
//
//	[v1 bad:unready]  the pods at the end, with their ordinal or index if they have one
//	started=N         how many pods started, or changed their version
//	available=N       the minimum of available pods
//	pods=N            the maximum of pods; terminating ones count only for a Job
//	overlap           a pod started while one of another, working version still ran
//	order=2,0+1       the order in which a StatefulSet's pods changed; + means together
//
// The last word is the result of a Job, or that of a failed rollout.
func (sc *scenario) observe(since time.Time, history []*lifespan, pods []corev1.Pod, result string) string {
	var final []string
	for i := range pods {
		final = append(final, describePod(&pods[i]))
	}
	slices.Sort(final)
	started, overlap, moments := 0, false, []time.Time{since}
	for _, l := range history {
		if l.started.After(since) {
			started, moments = started+1, append(moments, l.started)
			overlap = overlap || slices.ContainsFunc(history, func(o *lifespan) bool {
				return o.version != l.version && o.version != crashingVersion && inInterval(l.started, o.started, o.gone)
			})
		}
		if l.stopping.After(since) {
			moments = append(moments, l.stopping)
		}
	}
	minAvailable, maxPods := len(history), 0
	for _, at := range moments {
		available, count := 0, 0
		for _, l := range history {
			if !inInterval(at, l.started, l.gone) {
				continue
			}
			if inInterval(at, l.available, l.stopping) {
				available++
			}
			if sc.isJobOrCronJob() || inInterval(at, l.started, l.stopping) {
				count++
			}
		}
		minAvailable, maxPods = min(minAvailable, available), max(maxPods, count)
	}
	text := fmt.Sprintf("%v started=%d", final, started)
	if !sc.isJobOrCronJob() {
		text += fmt.Sprintf(" available=%d", minAvailable)
	}
	if sc.Kind != "CronJob" { // under Replace, the garbage collector races with the next Job
		text += fmt.Sprintf(" pods=%d", maxPods)
		if overlap {
			text += " overlap"
		}
	}
	if order := changeOrder(since, history); sc.Kind == "StatefulSet" && order != "" {
		text += " order=" + order
	}
	return strings.TrimSpace(text + " " + result)
}

// changeOrder returns the pod ordinals in update order, grouped into concurrent batches. A batch ends when its first
// pod finishes.
func changeOrder(since time.Time, history []*lifespan) string {
	began, finished := map[string]time.Time{}, map[string]time.Time{}
	for _, l := range history {
		ordinal := strings.TrimPrefix(l.pod, "app-")
		for _, change := range [][2]time.Time{{l.started, l.available}, {l.stopping, l.gone}} {
			if change[0].After(since) {
				began[ordinal], finished[ordinal] = cmp.Or(began[ordinal], change[0]), change[1]
			}
		}
	}
	rest := slices.SortedFunc(maps.Keys(began), func(a, b string) int { return began[a].Compare(began[b]) })
	var batches []string
	for len(rest) > 0 {
		n := 1
		for n < len(rest) && !slices.ContainsFunc(rest[:n], func(o string) bool { return !inInterval(began[rest[n]], began[o], finished[o]) }) {
			n++
		}
		slices.Sort(rest[:n])
		batches, rest = append(batches, strings.Join(rest[:n], "+")), rest[n:]
	}
	return strings.Join(batches, ",")
}

func tagOf(image string) string { return image[strings.LastIndexByte(image, ':')+1:] }

func indexOf(p *corev1.Pod) string {
	return cmp.Or(p.Labels[appsv1.PodIndexLabel], p.Labels[batchv1.JobCompletionIndexAnnotation])
}

func describePod(p *corev1.Pod) string {
	text := strings.TrimPrefix(indexOf(p)+"="+tagOf(p.Spec.Containers[0].Image), "=")
	switch {
	case p.DeletionTimestamp != nil:
		return text + ":terminating"
	case podutil.IsPodTerminal(p):
		return text + ":" + strings.ToLower(string(p.Status.Phase))
	case !podutil.IsPodReady(p):
		return text + ":unready"
	}
	return text
}

// target returns the pod that a step acts on: the first by index, or else of the oldest run.
func (s *scenarioStep) target(tb testing.TB, pods []corev1.Pod) *corev1.Pod {
	tb.Helper()
	pods = slices.DeleteFunc(slices.Clone(pods), func(p corev1.Pod) bool { return s.Exit != nil && podutil.IsPodTerminal(&p) })
	require.NotEmpty(tb, pods)
	return new(slices.MinFunc(pods, func(a, b corev1.Pod) int { return cmp.Compare(indexOf(&a)+a.Name, indexOf(&b)+b.Name) }))
}

func (s *testAgent) workloadResult(set objects.Set) string {
	if slices.ContainsFunc(set.Problems, func(p objects.Problem) bool { return !p.IsInformational() }) {
		return "Rejected"
	}
	switch reason := s.a.Status(s.Context()).Workloads[0].Status.Reason; reason {
	case "Completed", batchv1.JobReasonBackoffLimitExceeded, batchv1.JobReasonDeadlineExceeded, apps.ReasonProgressDeadlineExceeded, apps.ReasonRolledBack:
		return reason
	}
	return ""
}
