package podmanager_test

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/intstr"

	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/controller"
	"nodelet.dev/nodelet/internal/node/eviction"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/pod/prereq"
	"nodelet.dev/nodelet/internal/podmanager"
	"nodelet.dev/nodelet/internal/podmanager/admission"
	"nodelet.dev/nodelet/internal/podsync"
)

// harness drives a Manager from a datadriven test file, which also supplies all pod state changes.
type harness struct {
	m       *controller.Manager
	now     pod.Timestamp
	config  podmanager.Config
	desired map[string]map[string]*corev1.Pod // by the source and the line that describes it
	reports map[string]podsync.Report
	uids    int
	object  *corev1.Node // delivered with the cluster's pods
}

func newHarness(t *testing.T, settings podmanager.Settings) *harness {
	t.Helper()
	securityChecker, err := admission.NewSecurityChecker()
	require.NoError(t, err)
	w := &harness{
		now:     pod.Timestamp{Wall: time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC), Boot: time.Hour, BootID: "boot"},
		desired: map[string]map[string]*corev1.Pod{}, reports: map[string]podsync.Report{},
	}
	settings.NodeName, settings.SecurityChecker = "node", securityChecker
	settings.NewUID = func() types.UID {
		w.uids++
		return types.UID("uid-" + strconv.Itoa(w.uids))
	}
	w.m = controller.New(podmanager.New(settings), nil, nil)
	return w
}

// command runs one directive and returns the effects.
func (w *harness) command(t *testing.T, d *datadriven.TestData) string {
	t.Helper()
	name := ""
	if len(d.CmdArgs) > 0 {
		name = d.CmdArgs[0].Key
	}
	key := types.NamespacedName{Namespace: "default", Name: name}
	switch d.Cmd {
	case "node": // sets the allocatable resources; the first use starts the agent
		w.config = podmanager.Config{Allocatable: amounts(t, d.CmdArgs), MaxPods: 100}
		out := w.handle(podmanager.ConfigChanged{Config: w.config})
		if w.uids == 0 && len(w.desired) == 0 {
			out += w.handle(controller.StateRecovered{})
		}
		return out
	case "manifests": // delivers the file source's pods, one per line
		return w.deliver(t, objects.FileSource, d.Input)
	case "cluster": // delivers the cluster's pods
		return w.deliver(t, pod.ClusterSource, d.Input)
	case "node-object": // sets the Node object for later cluster updates
		w.object = parseNode(d.CmdArgs)
		return ""
	case "node-labels": // the labels that the agent has read from the Node object
		return w.handle(podmanager.NodeLabelsChanged{Labels: parseNode(d.CmdArgs).Labels})
	case "initial-relist": // one running pod per line
		return w.handle(podmanager.RuntimePodsListed{Pods: w.orphans(t, d.Input)})
	case "observed": // an observation of a pod's sandbox, possibly stale
		return w.observe(t, name, d)
	case "running":
		return w.report(name, corev1.PodRunning, pod.PhaseSyncing)
	case "suspended": // the pod is fully suspended
		return w.report(name, corev1.PodPending, pod.PhaseSyncing)
	case "succeeded":
		return w.report(name, corev1.PodSucceeded, pod.PhaseTerminated)
	case "terminated": // the deleted pod has no running containers
		return w.report(name, corev1.PodFailed, pod.PhaseTerminated)
	case "cleaned-up": // the instance with this UID is cleaned up
		return w.handle(podmanager.WorkerFinished{UID: types.UID(name)})
	case "stop":
		return w.handle(podmanager.Stop{Key: key, Since: w.now.Wall})
	case "start":
		return w.handle(podmanager.Resume{Key: key})
	case "drain":
		return w.handle(podmanager.Drain{Since: "now"})
	case "undrain":
		return w.handle(podmanager.Undrain{})
	case "shutdown": // ordinary pods get 10 s, critical ones 5 s
		return w.handle(podmanager.Shutdown{PriorityGroups: []podmanager.PriorityGroup{
			{Below: int64(pod.CriticalPriority), Grace: 10 * time.Second}, {Below: 1 << 40, Grace: 5 * time.Second},
		}})
	case "shutdown-cancelled":
		return w.handle(podmanager.ShutdownCancelled{})
	case "evict":
		return w.handle(podmanager.Evict{
			Key: key,
			UID: w.reports[name].Pod.UID, Signal: eviction.Memory, At: w.now, Message: "the node is short of memory",
		})
	case "restore":
		return w.handle(podmanager.ResumeEvicted{Key: key})
	case "pulled":
		return w.handle(podmanager.ImagesPulled{States: map[string]prereq.ImageState{name: {Present: true}}})
	case "wait":
		return w.wait(t, name)
	}
	d.Fatalf(t, "unknown command %s", d.Cmd)
	return ""
}

func (w *harness) handle(e podmanager.Event) string {
	var out strings.Builder
	for _, effect := range w.m.Handle(w.now, e) {
		if _, is := effect.(controller.SaveSidecarSets); is {
			out.WriteString(w.handle(controller.SidecarSetsSaved{}))
			continue
		}
		if line := w.render(effect); line != "" {
			out.WriteString(line + "\n")
		}
	}
	return out.String()
}

// wait advances the clock, and sends a Tick at each WakeAt.
func (w *harness) wait(t *testing.T, period string) string {
	t.Helper()
	left, err := time.ParseDuration(period)
	require.NoError(t, err)
	var out strings.Builder
	for end := w.now.Add(left); w.now.Before(end); {
		next := max(w.m.WakeAt().Until(w.now), time.Millisecond)
		w.now = w.now.Add(min(next, end.Until(w.now)))
		out.WriteString(w.handle(podmanager.Tick{}))
	}
	return out.String()
}

// deliver sends a source snapshot. An unchanged line yields the same pod pointer, as an unchanged file does.
func (w *harness) deliver(t *testing.T, from, lines string) string {
	t.Helper()
	before, now := w.desired[from], map[string]*corev1.Pod{}
	w.desired[from] = now
	set := objects.Set{Source: from, Node: w.object}
	for line := range strings.Lines(lines) {
		line = strings.TrimSpace(line)
		now[line] = cmp.Or(before[line], parsePod(t, line))
		now[line].Annotations[pod.SourceAnnotation] = from
		if why, blocked := now[line].Annotations["blocked"]; blocked {
			set.Blocked = append(set.Blocked, objects.BlockedPod{Pod: now[line], Why: pod.Wait{Reason: "ObjectUnavailable", Message: why}})
			set.IncompleteOrigins = append(set.IncompleteOrigins, pod.Origin(now[line]))
			continue
		}
		set.Pods = append(set.Pods, now[line])
	}
	slices.SortFunc(set.Pods, func(a, b *corev1.Pod) int { return pod.CompareKeys(pod.KeyOf(a), pod.KeyOf(b)) })
	return w.handle(podmanager.SourceUpdated{Snapshot: set})
}

// report sends a worker's report. Its record includes any requested suspension or termination.
func (w *harness) report(name string, phase corev1.PodPhase, at pod.Phase) string {
	r, started := w.reports[name]
	if !started {
		return "it was not started\n"
	}
	r.Status, r.Phase = &corev1.PodStatus{Phase: phase}, at
	r.Observed = pod.Observation{TakenAt: w.now.Wall, Sandboxes: []pod.Sandbox{{ID: "box"}}}
	if phase == corev1.PodRunning {
		r.Observed.Containers = []pod.Container{{ID: "main", Name: "main", State: pod.StateRunning, Image: r.Pod.Spec.Containers[0].Image}}
	}
	w.reports[name] = r
	return w.handle(podmanager.WorkerReported{Report: r})
}

func (w *harness) orphans(t *testing.T, lines string) map[types.UID]pod.Observation {
	t.Helper()
	out := map[types.UID]pod.Observation{}
	for line := range strings.Lines(lines) {
		p := parsePod(t, strings.TrimSpace(line))
		p.UID = types.UID("running-" + p.Name)
		out[p.UID] = w.running(p)
	}
	return out
}

func (w *harness) running(p *corev1.Pod) pod.Observation {
	return pod.Observation{TakenAt: w.now.Wall, Sandboxes: []pod.Sandbox{{
		ID: "box", Ready: true,
		UID: p.UID, Key: pod.KeyOf(p), Source: pod.Source(p), Origin: pod.Origin(p), Spec: pod.SpecHash(p),
	}}}
}

func (w *harness) observe(t *testing.T, name string, d *datadriven.TestData) string {
	t.Helper()
	ago := "0s"
	d.MaybeScanArgs(t, "ago", &ago)
	age, err := time.ParseDuration(ago)
	require.NoError(t, err)
	p := w.reports[name].Pod
	seen := w.running(p)
	seen.TakenAt = seen.TakenAt.Add(-age)
	return w.handle(podmanager.RuntimeStatusChanged{UID: p.UID, Observed: seen})
}

// render formats an effect as one line, and updates the reports as a worker would. It omits effects that only publish
// state.
func (w *harness) render(effect podmanager.Effect) string {
	switch e := effect.(type) {
	case podmanager.Start:
		w.reports[e.Pod.Name] = podsync.ReportFromCheckpoint(e.Pod, e.Record)
		if e.Record.Deletion() != nil {
			return fmt.Sprintf("start %s as %s, to terminate it", e.Pod.Name, e.Pod.UID)
		}
		return fmt.Sprintf("start %s as %s", e.Pod.Name, e.Pod.UID)
	case podmanager.UpdateWorker:
		return w.renderWorkerUpdate(e)
	case podmanager.Forget:
		return "forget " + string(e.UID)
	case podmanager.Reject:
		return fmt.Sprintf("%s is rejected: %s", e.Pod.Name, e.Why.Reason)
	case podmanager.ConfirmDeletion:
		return fmt.Sprintf("%s %s is deleted", e.Pod.Name, e.Pod.UID)
	case podmanager.Pending:
		return fmt.Sprintf("%s waits: %s", e.Pod.Name, e.Why.Reason)
	case podmanager.ReportPendingToCluster:
		return fmt.Sprintf("%s is reported as pending: %s", e.Pod.Name, e.Why.Reason)
	case podmanager.RecordEvent:
		return fmt.Sprintf("  %s %s: %s", e.Object.Name, e.Reason, e.Message)
	case podmanager.Problem:
		return "  problem: " + e.Message
	case podmanager.NodeSuspensionFinished:
		return fmt.Sprintf("node suspension finished: %s, still running %v", e.Reason, e.StillRunning)
	case podmanager.PullImages:
		if len(e.Images) == 0 {
			return ""
		}
		return fmt.Sprintf("pull %v", slices.Sorted(maps.Keys(e.Images)))
	default:
		return ""
	}
}

func (w *harness) renderWorkerUpdate(e podmanager.UpdateWorker) string {
	name := w.name(e.UID)
	if e.Pod != nil {
		w.change(e.UID, func(r *podsync.Report) { r.Pod = e.Pod })
	}
	switch {
	case e.PendingResize != nil:
		return fmt.Sprintf("do not resize %s yet: %s", name, e.PendingResize.Reason)
	case e.Resize:
		return fmt.Sprintf("resize %s: %s", name, e.Pod.Spec.Containers[0].Resources.Requests.Cpu())
	case e.Pod != nil:
		return "update " + name
	case e.Resume:
		w.change(e.UID, func(r *podsync.Report) { r.Record.Suspension = nil })
		return "resume " + name
	case e.Suspend != nil:
		w.change(e.UID, func(r *podsync.Report) { r.Record.Suspension = &pod.Suspension{Reason: e.Suspend.Reason} })
		return fmt.Sprintf("suspend %s: %s%s", name, e.Suspend.Reason, renderGrace(e.Suspend.GraceSeconds))
	case e.Stop != nil:
		w.change(e.UID, func(r *podsync.Report) {
			r.Record.Stop = &pod.Stop{Delete: e.Stop.Delete}
			r.Deletion = r.Record.Stop
		})
		line := "terminate " + name + renderGrace(e.Stop.GraceSeconds)
		if !e.Stop.Delete {
			line += ", which fails: " + e.Stop.Reason
		}
		return line
	case e.Retry:
		return "retry " + name
	default:
		return ""
	}
}

func renderGrace(seconds *int64) string {
	if seconds == nil {
		return ""
	}
	return fmt.Sprintf(", within %d s", *seconds)
}

func (w *harness) name(uid types.UID) string {
	for name, r := range w.reports {
		if r.Pod.UID == uid {
			return name
		}
	}
	return string(uid)
}

func (w *harness) change(uid types.UID, change func(*podsync.Report)) {
	if r, known := w.reports[w.name(uid)]; known {
		change(&r)
		w.reports[r.Pod.Name] = r
	}
}

// parsePod reads a line such as "web cpu=1 priority=5".
func parsePod(t *testing.T, line string) *corev1.Pod {
	t.Helper()
	fields := strings.Fields(line)
	grace := int64(30)
	p := &corev1.Pod{
		Namespace: "default", Name: fields[0], Annotations: map[string]string{
			pod.SourceAnnotation: objects.FileSource, pod.OriginAnnotation: "file " + fields[0] + ".yaml",
		},
		Spec: corev1.PodSpec{TerminationGracePeriodSeconds: &grace, Containers: []corev1.Container{{Name: "main", Image: "busybox"}}},
	}
	main := &p.Spec.Containers[0]
	for _, f := range fields[1:] {
		name, value, _ := strings.Cut(f, "=")
		switch name {
		case "cpu":
			main.Resources.Requests = corev1.ResourceList{corev1.ResourceCPU: resource.MustParse(value)}
		case "priority":
			n, err := strconv.ParseInt(value, 10, 32)
			require.NoError(t, err)
			p.Spec.Priority = new(int32(n))
		case "critical":
			p.Spec.PriorityClassName = "system-node-critical"
		case "class":
			p.Spec.PriorityClassName = value
		case "checksum":
			p.Annotations["example.com/checksum"] = value
		case "image":
			main.Image = value
		case "command":
			main.Command = []string{value}
		case "uid":
			p.UID = types.UID(value)
		case "deleted": // with a grace period in seconds
			seconds, err := strconv.ParseInt(value, 10, 64)
			require.NoError(t, err)
			p.DeletionTimestamp, p.DeletionGracePeriodSeconds = &metav1.Time{}, &seconds
		case "phase":
			p.Status.Phase = corev1.PodPhase(value)
		case "selector":
			p.Spec.NodeSelector = map[string]string{"disk": value}
		case "dongles":
			main.Resources.Limits = corev1.ResourceList{dongle: resource.MustParse(value)}
			main.Resources.Requests = main.Resources.Limits
		case "tolerates":
			p.Spec.Tolerations = []corev1.Toleration{{Key: value, Operator: corev1.TolerationOpExists}}
		case "port":
			port := intstr.Parse(value).IntVal
			main.Ports = []corev1.ContainerPort{{ContainerPort: port, HostPort: port}}
		case "iscsi":
			p.Spec.Volumes = []corev1.Volume{{Name: "data", ISCSI: &corev1.ISCSIVolumeSource{}}}
		case "os":
			p.Spec.OS = &corev1.PodOS{Name: corev1.OSName(value)}
		case "never":
			p.Spec.RestartPolicy = corev1.RestartPolicyNever
		case "blocked":
			p.Annotations["blocked"] = value
		case "cluster":
			p.Annotations[pod.SourceAnnotation] = pod.ClusterSource
		case "stopped":
			p.Annotations[pod.StoppedAnnotation] = "true"
		default:
			t.Fatalf("unknown field %s", f)
		}
	}
	return p
}

const dongle = "example.com/dongle"

// parseNode reads arguments such as "disk=ssd dongles=2 NoExecute=key".
func parseNode(args []datadriven.CmdArg) *corev1.Node {
	n := &corev1.Node{}
	for _, a := range args {
		switch a.Key {
		case "disk":
			n.Labels = map[string]string{"disk": a.Vals[0]}
		case "dongles":
			n.Status.Allocatable = corev1.ResourceList{dongle: resource.MustParse(a.Vals[0])}
		default:
			n.Spec.Taints = append(n.Spec.Taints, corev1.Taint{Key: a.Vals[0], Effect: corev1.TaintEffect(a.Key)})
		}
	}
	return n
}

func amounts(t *testing.T, args []datadriven.CmdArg) corev1.ResourceList {
	t.Helper()
	out := corev1.ResourceList{}
	for _, a := range args {
		out[corev1.ResourceName(a.Key)] = resource.MustParse(a.Vals[0])
	}
	return out
}

// TestTranscripts checks the Manager against the scenarios in testdata. "begin" starts a scenario; see harness.command
// for the other directives. Run it with -rewrite to update the expected output, and review the diff.
func TestTranscripts(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		t.Helper()
		var w *harness
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			t.Helper()
			if d.Cmd == "begin" {
				settings := podmanager.Settings{Sources: []string{objects.FileSource}, AsKubelet: d.HasArg("kubelet")}
				if d.HasArg("cluster") { // the node belongs to a cluster
					settings.Sources = []string{pod.ClusterSource, objects.FileSource}
				}
				w = newHarness(t, settings)
				return ""
			}
			return w.command(t, d)
		})
	})
}
