package plan_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"pgregory.net/rapid"
	"sigs.k8s.io/yaml"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/plan"
)

// fixture is a pod, a fake runtime and a clock, driven by a datadriven test file. Like the pod worker, it carries the
// stored record from plan to plan, executes the actions and applies their results.
type fixture struct {
	pod                *corev1.Pod
	runtime            pod.Observation
	rec                pod.Record
	now                pod.Timestamp
	monotonicNow       time.Time // orders observations, as a monotonic clock does
	lastActionAt       time.Time
	lastPlan           plan.Plan
	lastPrinted        map[string]string // the durable record as printed last
	stopExitCode       int32             // exit code of stopped containers
	configHashes       map[string]string
	changes            fakeChanges
	hideSandboxChanges bool // the next plan is the first after a "runtime" directive
}

func start() time.Time { return time.Date(2030, 1, 2, 12, 0, 0, 0, time.UTC) }

func newFixture(p *corev1.Pod) *fixture {
	return &fixture{
		pod: p, monotonicNow: start(),
		now:          pod.Timestamp{Wall: start(), Boot: time.Hour, BootID: "boot1"},
		stopExitCode: 143,
	}
}

// parsePod builds the pod default/shop from a YAML spec, with the few defaults that the planner depends on.
func parsePod(t *testing.T, spec string) *corev1.Pod {
	t.Helper()
	p := &corev1.Pod{Namespace: "default", Name: "shop", UID: "uid-1"}
	require.NoError(t, yaml.UnmarshalStrict([]byte(spec), &p.Spec))
	if p.Spec.RestartPolicy == "" {
		p.Spec.RestartPolicy = corev1.RestartPolicyAlways
	}
	for _, list := range [][]corev1.Container{p.Spec.InitContainers, p.Spec.Containers} {
		for i := range list {
			if list[i].Image == "" {
				list[i].Image = list[i].Name + ":1"
			}
		}
	}
	for i := range p.Spec.EphemeralContainers {
		if c := &p.Spec.EphemeralContainers[i]; c.Image == "" {
			c.Image = c.Name + ":1"
		}
	}
	return p
}

// command runs one directive of a test file.
func (w *fixture) command(t *testing.T, d *datadriven.TestData) string {
	t.Helper()
	switch d.Cmd {
	case "edit": // the desired pod changes in place; its annotations stay
		annotations := w.pod.Annotations
		w.pod = parsePod(t, d.Input)
		w.pod.Annotations = annotations
		if d.HasArg("deletion-grace") {
			n := int64(0)
			d.ScanArgs(t, "deletion-grace", &n)
			w.pod.DeletionGracePeriodSeconds = &n
		}
	case "runtime": // replaces the runtime state of a pod whose volumes are set up
		// The first plan's changes to the sandbox record are printed only with "full".
		w.runtime = pod.Observation{}
		w.rec.VolumesReady = !d.HasArg("volumes-missing")
		var volumes []string
		for _, v := range w.pod.Spec.Volumes {
			volumes = append(volumes, v.Name)
		}
		w.rec.VolumesOf = strings.Join(volumes, ",") // the names of the volumes that are set up
		w.hideSandboxChanges = !d.HasArg("full")
		w.change(t, d.Input)
	case "change": // modifies the runtime state
		w.change(t, d.Input)
	case "record": // merges YAML into the stored record
		require.NoError(t, yaml.UnmarshalStrict([]byte(d.Input), &w.rec))
	case "now":
		w.advance(t, d)
	case "step-clock": // steps the wall clock, but not the boot clock
		w.now.Wall = w.now.Wall.Add(duration(t, d.CmdArgs[0].Key))
	case "restart-agent":
		w.restartAgent(t)
	case "lose-record":
		w.rec = pod.Record{}
	case "reboot":
		w.reboot(t)
	case "probe-result":
		w.setProbeResult(d)
	case "stop":
		w.rec = plan.RequestStop(w.rec, w.pod, stopRequest(t, d), w.now)
	case "suspend":
		req := pod.SuspendRequest{Message: "for a while", Disrupts: d.HasArg("disrupts")}
		d.ScanArgs(t, "reason", &req.Reason)
		if d.HasArg("grace") {
			n := int64(0)
			d.ScanArgs(t, "grace", &n)
			req.GraceSeconds = &n
		}
		w.rec = plan.RequestSuspend(w.rec, w.pod, &req, w.now)
	case "resume":
		w.rec = plan.RequestSuspend(w.rec, w.pod, nil, w.now)
	case "request-restart": // as by nodelet restart
		req, err := pod.ParseRestart(d.CmdArgs[0].Key + " " + d.CmdArgs[1].Key)
		require.NoError(t, err)
		w.rec = plan.RequestRestart(w.rec, w.pod, req, w.now)
	case "annotate": // lines "name: value"; the spec stays
		w.pod = w.pod.DeepCopy()
		w.pod.Annotations = map[string]string{}
		require.NoError(t, yaml.UnmarshalStrict([]byte(d.Input), &w.pod.Annotations))
	case "objects-changed": // a referenced object has changed
		w.rec = plan.RetryNow(w.rec, w.now)
	case "config-hashes": // sets the current ConfigMap and Secret hashes
		w.configHashes = map[string]string{}
		for _, a := range d.CmdArgs {
			w.configHashes[a.Key] = a.Vals[0]
		}
	case "halt", "lift-halts", "write", "connect":
		w.changeCommand(t, d)
	case "stop-code":
		d.ScanArgs(t, "code", &w.stopExitCode)
	case "observe": // plan without printing, and keep the record
		w.plan(false, false)
	case "plan":
		return w.plan(d.HasArg("stale"), d.HasArg("no-observation"))
	case "act": // execute the last plan, then plan again
		w.executePlan(t, d.Input)
		return w.plan(false, false)
	case "settle": // run without printing
		w.run(t, d.Input)
	case "status": // print the status after the last plan
		return w.status()
	case "answers": // print the answers to the checks
		return w.answers()
	case "probes": // print the probes that should be running
		return w.probes()
	case "run": // plan and act until there is nothing to do
		return w.run(t, d.Input)
	default:
		t.Fatalf("%s: unknown command %q", d.Pos, d.Cmd)
	}
	return ""
}

func duration(t *testing.T, s string) time.Duration {
	t.Helper()
	v, err := time.ParseDuration(strings.TrimPrefix(s, "+"))
	require.NoError(t, err)
	return v
}

func (w *fixture) advance(t *testing.T, d *datadriven.TestData) {
	t.Helper()
	v := duration(t, d.CmdArgs[0].Key)
	w.now, w.monotonicNow = w.now.Add(v), w.monotonicNow.Add(v)
}

// restartAgent drops the fields that are not stored.
func (w *fixture) restartAgent(t rapid.TB) {
	t.Helper()
	text, err := json.Marshal(w.rec)
	require.NoError(t, err)
	w.rec = pod.Record{}
	require.NoError(t, json.Unmarshal(text, &w.rec))
	w.lastActionAt = time.Time{}
}

// reboot stops all containers and sandboxes. The node is back a minute later.
func (w *fixture) reboot(t rapid.TB) {
	t.Helper()
	w.restartAgent(t)
	w.now = pod.Timestamp{Wall: w.now.Wall.Add(time.Minute), Boot: 20 * time.Second, BootID: w.now.BootID + "+"}
	w.monotonicNow = w.monotonicNow.Add(time.Minute)
	for i := range w.runtime.Sandboxes {
		w.runtime.Sandboxes[i].Ready, w.runtime.Sandboxes[i].EarlierBoot = false, true
	}
	for i := range w.runtime.Containers {
		if c := &w.runtime.Containers[i]; c.State == pod.StateRunning {
			c.State, c.ExitCode, c.Reason, c.FinishedAt = pod.StateExited, 255, "Unknown", w.now.Wall
		}
	}
}

func (w *fixture) setProbeResult(d *datadriven.TestData) {
	name := d.CmdArgs[0].Key
	inst, _ := w.snapshot().Latest(name)
	v := pod.ProbeResults{ContainerID: inst.ID}
	parse := map[string]pod.ProbeResult{"none": pod.NoResult, "passed": pod.Passed, "failed": pod.Failed}
	for _, a := range d.CmdArgs[1:] {
		switch a.Key {
		case "startup":
			v.Startup = parse[a.Vals[0]]
		case "liveness":
			v.Liveness = parse[a.Vals[0]]
		case "readiness":
			v.Readiness = parse[a.Vals[0]]
		case "id":
			v.ContainerID = a.Vals[0]
		}
	}
	w.rec = plan.ApplyProbeResults(w.rec, w.snapshot(), v)
}

func (w *fixture) probes() string {
	var b strings.Builder
	for _, t := range plan.Probes(plan.ProbeInput{
		Pod: w.pod, Observed: w.snapshot(), Record: w.rec, HostIPs: []string{"192.0.2.7"}, Now: w.now,
	}) {
		fmt.Fprintf(&b, "%v of %s at %q after %v, %v so far\n", t.Kind, t.ContainerID, t.IP, t.Age, t.Known)
	}
	if b.Len() == 0 {
		return "none\n"
	}
	return b.String()
}

func stopRequest(t *testing.T, d *datadriven.TestData) pod.StopRequest {
	t.Helper()
	req := pod.StopRequest{Delete: d.HasArg("delete")}
	if d.HasArg("grace") {
		var n int64
		d.ScanArgs(t, "grace", &n)
		req.GraceSeconds = &n
	}
	d.MaybeScanArgs(t, "reason", &req.Reason)
	return req
}

// plan computes the next plan, keeps its record, and returns it as text.
func (w *fixture) plan(stale, noObservation bool) string {
	w.monotonicNow = w.monotonicNow.Add(time.Millisecond)
	observed := w.snapshot()
	if stale {
		observed.TakenAt = w.lastActionAt.Add(-time.Millisecond)
	}
	if noObservation {
		observed = pod.Observation{}
	}
	before := w.rec.Phase
	w.lastPlan = plan.Compute(plan.Input{
		Pod: w.pod, Observed: observed, Record: w.rec,
		ActedAt: w.lastActionAt, Now: w.now, Limits: plan.DefaultLimits(), Uses: w.configHashes,
	})
	w.rec = w.lastPlan.Record
	return w.render(before)
}

func (w *fixture) snapshot() pod.Observation {
	o := pod.Observation{TakenAt: w.monotonicNow}
	o.Sandboxes = append(o.Sandboxes, w.runtime.Sandboxes...)
	o.Containers = append(o.Containers, w.runtime.Containers...)
	o.Sort()
	return o
}

// plannedActions returns the background and foreground actions of the last plan.
func (w *fixture) plannedActions() []plan.Action {
	return slices.Concat(w.lastPlan.Background, w.lastPlan.Wave)
}

// run plans and executes until no action is left, for a bounded number of rounds.
func (w *fixture) run(t *testing.T, faults string) string {
	t.Helper()
	out := w.plan(false, false)
	for range 30 {
		if len(w.plannedActions()) == 0 {
			return out
		}
		w.executePlan(t, faults)
		before, now := w.lastPlan.String(), w.plan(false, false)
		if before == w.lastPlan.String() && !strings.Contains(now, "record ") {
			return out // only pending actions remain
		}
		out += "--\n" + now
	}
	return out + "does not settle\n"
}

// render prints the plan and the changes to the stored record.
func (w *fixture) render(before pod.Phase) string {
	var b strings.Builder
	shown := w.lastPlan
	shown.Why = append([]pod.Wait(nil), shown.Why...)
	for i, wait := range shown.Why {
		if wait.Reason == "Terminating" {
			shown.Why[i].Message += fmt.Sprintf(", %ds of grace left", max(wait.Until.Until(w.now)+time.Second-1, 0)/time.Second)
		}
	}
	b.WriteString(shown.String())
	if w.lastPlan.InspectFirst {
		return b.String()
	}
	if at := w.lastPlan.WakeAt; !at.IsZero() {
		fmt.Fprintf(&b, "wake in %v\n", at.Until(w.now))
	}
	if w.rec.Phase != before {
		fmt.Fprintf(&b, "phase %v\n", w.rec.Phase)
	}
	now := flatten(w.rec)
	for _, line := range changes(w.lastPrinted, now) {
		part, _, _ := strings.Cut(line, " ")
		if w.hideSandboxChanges && (part == "sandbox" || part == "initialized" || strings.HasPrefix(part, "started=")) {
			continue
		}
		fmt.Fprintf(&b, "record %s\n", line)
	}
	w.lastPrinted, w.hideSandboxChanges = now, false
	if b.Len() == 0 {
		return "nothing\n"
	}
	return b.String()
}
