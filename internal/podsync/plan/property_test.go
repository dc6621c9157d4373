package plan_test

import (
	"encoding/json"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"pgregory.net/rapid"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/plan"
)

// TestComputeInvariants applies random events and faults to one pod, and checks every plan against the invariants. Finally
// it deletes the pod, which must leave nothing behind.
func TestComputeInvariants(t *testing.T) { rapid.Check(t, runRandomScenario) }

// FuzzCompute lets the fuzzer choose the events. Its seeds are long enough for complete scenarios.
func FuzzCompute(f *testing.F) {
	for seed := range byte(20) {
		bytes := make([]byte, 16<<10)
		_, _ = rand.NewChaCha8([32]byte{seed}).Read(bytes) // it never fails
		f.Add(bytes)
	}
	f.Fuzz(rapid.MakeFuzz(runRandomScenario))
}

func runRandomScenario(t *rapid.T) {
	w := newFixture(drawPod(t))
	for range rapid.IntRange(5, 60).Draw(t, "steps") {
		w.step(t)
		if w.rec.Phase == pod.PhaseFinished {
			return // later containers are orphans, which the pod manager handles
		}
	}
	w.rec = plan.RequestStop(w.rec, w.pod, pod.StopRequest{Delete: true}, w.now)
	for range 60 {
		w.checkedPlan(t)
		if w.rec.Phase == pod.PhaseFinished {
			require.Empty(t, w.runtime.Containers)
			require.Empty(t, w.runtime.Sandboxes)
			return
		}
		w.execute(t, nil)
		w.now, w.monotonicNow = w.now.Add(5*time.Second), w.monotonicNow.Add(5*time.Second)
	}
	t.Fatalf("the pod does not terminate:\n%v", w.lastPlan)
}

// step applies one random event and computes the next plan.
func (w *fixture) step(t *rapid.T) {
	switch rapid.IntRange(0, 16).Draw(t, "step") {
	case 0:
		w.injectExternalChange(t)
	case 1:
		d := time.Duration(rapid.IntRange(0, 400).Draw(t, "seconds")) * time.Second
		w.now, w.monotonicNow = w.now.Add(d), w.monotonicNow.Add(d)
	case 2:
		w.now.Wall = w.now.Wall.Add(time.Duration(rapid.IntRange(-7200, 7200).Draw(t, "jump")) * time.Second)
	case 3:
		w.restartAgent(t)
	case 4:
		if oneIn(t, 3, "reboot") {
			w.reboot(t)
		}
	case 5, 16:
		w.pod = drawEdit(t, w.pod)
	case 6:
		w.drawProbeResult(t)
	case 7:
		if oneIn(t, 6, "stop") {
			n := rapid.Int64Range(-1, 60).Draw(t, "grace")
			before := w.rec.Stop
			w.rec = plan.RequestStop(w.rec, w.pod, pod.StopRequest{GraceSeconds: &n, Delete: oneIn(t, 2, "delete")}, w.now)
			if before != nil { // INV-5
				require.LessOrEqual(t, w.rec.Stop.GraceSeconds, before.GraceSeconds)
				require.False(t, before.Deadline.Before(w.rec.Stop.Deadline))
			}
		}
	default:
		w.execute(t, w.drawFaults(t))
	}
	w.checkedPlan(t)
}

func (w *fixture) drawProbeResult(t *rapid.T) {
	if len(w.runtime.Containers) == 0 {
		return
	}
	c := rapid.SampledFrom(w.runtime.Containers).Draw(t, "probed")
	draw := func() pod.ProbeResult { return pod.ProbeResult(rapid.IntRange(0, 2).Draw(t, "probe result")) }
	w.rec = plan.ApplyProbeResults(w.rec, w.snapshot(), pod.ProbeResults{ContainerID: c.ID, Startup: draw(), Liveness: draw(), Readiness: draw()})
}

func actionKeys(actions []plan.Action) []string {
	var out []string
	for _, a := range actions {
		out = append(out, strings.TrimSpace(a.Op.String()+" "+a.Container))
	}
	return out
}

// checkedPlan computes a plan, checks it, and keeps its record.
func (w *fixture) checkedPlan(t *rapid.T) {
	w.monotonicNow = w.monotonicNow.Add(time.Millisecond)
	in := plan.Input{
		Pod: w.pod, Observed: w.snapshot(), Record: w.rec,
		ActedAt: w.lastActionAt, Now: w.now, Limits: plan.DefaultLimits(),
	}
	before := inputJSON(t, in)
	p := plan.Compute(in)
	require.Equal(t, p, plan.Compute(in), "equal input gives an equal plan")
	require.Equal(t, before, inputJSON(t, in), "the input is not changed")

	nextInput := in
	nextInput.Record = p.Record
	replanned := plan.Compute(nextInput)
	require.Empty(t, replanned.Events, "replanning records no new event")
	require.Equal(t, p.Wave, replanned.Wave, "replanning yields the same batch")
	require.Equal(t, p.Background, replanned.Background, "replanning yields the same background actions")

	checkBatch(t, in, p)
	checkLaunch(t, in, p)
	checkStopOrder(t, in, p)
	checkGate(t, in, p)
	checkRecord(t, in.Record, p.Record, in.Now)
	if !p.WakeAt.IsZero() {
		require.Positive(t, p.WakeAt.Until(w.now), "a wake-up time in the past would cause a busy loop")
	}
	w.lastPlan, w.rec = p, p.Record
}

func inputJSON(t *rapid.T, in plan.Input) string {
	out, err := json.Marshal(in)
	require.NoError(t, err)
	return string(out)
}

// checkBatch checks the actions against the observed state.
func checkBatch(t *rapid.T, in plan.Input, p plan.Plan) {
	newest, _ := in.Observed.Newest()
	seen := map[string]bool{}
	for _, a := range append(slices.Clone(p.Background), p.Wave...) {
		starts := a.Op == plan.OpPostStart || a.Op == plan.OpCreateSandbox || a.Op == plan.OpCreateContainer || a.Op == plan.OpStartContainer ||
			a.Op == plan.OpPullImage || a.Op == plan.OpSetUpVolumes || a.Op == plan.OpRefreshVolumes
		require.False(t, starts && in.Record.Stop != nil, "INV-3: %v after the stop", a)
		key := a.ID // at most one action per container or sandbox
		switch a.Op {
		case plan.OpCreateContainer, plan.OpPullImage:
			key = a.Op.String() + " " + a.Container
		case plan.OpCreateSandbox, plan.OpSetUpVolumes, plan.OpRefreshVolumes, plan.OpTearDownVolumes:
			key = a.Op.String()
		default:
		}
		require.False(t, seen[key], "one action at most: %v", a)
		seen[key] = true
		switch a.Op {
		case plan.OpCreateContainer, plan.OpStartContainer:
			require.True(t, newest.Ready, "%v outside of a ready sandbox", a)
			for _, c := range in.Observed.Containers {
				alive := c.State == pod.StateRunning || c.State == pod.StateUnknown
				spec, _ := pod.Find(&in.Pod.Spec, a.Container)
				inPlaceUpdate := a.Op == plan.OpCreateContainer && !pod.SameHash(c.Hash, pod.ContainerHash(spec))
				require.False(t, c.Name == a.Container && alive && !inPlaceUpdate, "INV-1: %v while %s is running", a, c.ID)
			}
		case plan.OpCreateSandbox:
			require.False(t, in.Observed.Live(), "INV-17: %v while a sandbox or container is running", a)
		default:
		}
		checkTarget(t, in.Observed, newest.ID, a)
	}
}

// checkLaunch checks that a container first starts only after those of a higher launch priority are ready or have
// completed.
func checkLaunch(t *rapid.T, in plan.Input, p plan.Plan) {
	sandbox, _ := in.Observed.Newest()
	for _, a := range p.Wave {
		index := slices.IndexFunc(in.Pod.Spec.Containers, func(c corev1.Container) bool { return c.Name == a.Container })
		starts := a.Op == plan.OpCreateContainer || a.Op == plan.OpStartContainer
		if !starts || index < 0 || in.Record.Container(a.Container).LaunchedIn == sandbox.ID || ranInSandbox(in, a.Container, sandbox.ID) {
			continue
		}
		priority, _ := pod.LaunchPriority(in.Pod, index) // an invalid priority is 0
		for i := range in.Pod.Spec.Containers {
			other := &in.Pod.Spec.Containers[i]
			if n, _ := pod.LaunchPriority(in.Pod, i); n <= priority {
				continue
			}
			inst, _ := in.Observed.LatestIn(sandbox.ID, other.Name)
			cr := p.Record.Container(other.Name)
			ready := inst.State == pod.StateRunning && cr.IsReady(other, inst.ID)
			require.True(t, ready || cr.Exit != nil && cr.Exit.ExitCode == 0, "%v before %s is ready", a, other.Name)
		}
	}
}

func ranInSandbox(in plan.Input, name, sandbox string) bool {
	inst, _ := in.Observed.LatestIn(sandbox, name)
	e := in.Record.Container(name).Exit
	return inst.ID != "" && inst.State != pod.StateCreated || e != nil && e.SandboxID == sandbox
}

// checkStopOrder checks that injected containers stop after the pod's own, until the grace period expires.
func checkStopOrder(t *rapid.T, in plan.Input, p plan.Plan) {
	if p.Record.Stop == nil || p.Record.Stop.Deadline.Until(in.Now) <= 0 || p.Record.Phase != pod.PhaseTerminating {
		return
	}
	for _, a := range p.Background {
		c, _ := pod.Find(&in.Pod.Spec, a.Container)
		if a.Op != plan.OpStopContainer || c == nil || !pod.Injected(c) {
			continue
		}
		for _, other := range in.Observed.Containers {
			spec, kind := pod.Find(&in.Pod.Spec, other.Name)
			alive := other.State == pod.StateRunning || other.State == pod.StateUnknown
			require.False(t, alive && kind == pod.KindNormal && !pod.Injected(spec), "%v before %s exited", a, other.ID)
		}
	}
}

// checkGate checks that the readiness gate is False for its grace period before an in-place update stops a healthy
// container.
func checkGate(t *rapid.T, in plan.Input, p plan.Plan) {
	if !pod.HasInPlaceGate(in.Pod) {
		return
	}
	for _, a := range p.Background {
		if a.Op != plan.OpStopContainer && a.Op != plan.OpPreStop || !strings.Contains(a.Message, "definition changed") || in.Record.Container(a.Container).Replacing == a.ID {
			continue
		}
		require.NotNil(t, p.Record.InPlace, "%v while the readiness gate is True", a)
		require.GreaterOrEqual(t, p.Record.InPlace.Since.Since(in.Now), pod.InPlaceGrace(in.Pod), "%v too early", a)
	}
}

// checkTarget checks that an action targets an observed sandbox or container.
func checkTarget(t *rapid.T, o pod.Observation, newest string, a plan.Action) {
	switch a.Op {
	case plan.OpCreateContainer:
		require.Equal(t, newest, a.ID, "%v in an old sandbox", a)
	case plan.OpStopSandbox, plan.OpRemoveSandbox:
		require.True(t, slices.ContainsFunc(o.Sandboxes, func(s pod.Sandbox) bool { return s.ID == a.ID }), "%v has no target", a)
	case plan.OpKillShim:
		_, found := o.ByID(a.ID)
		require.True(t, found || slices.ContainsFunc(o.Sandboxes, func(s pod.Sandbox) bool { return s.ID == a.ID }), "%v has no target", a)
	case plan.OpStartContainer, plan.OpStopContainer, plan.OpKillContainer, plan.OpRemoveContainer:
		c, found := o.ByID(a.ID)
		require.True(t, found, "%v has no target", a)
		require.Equal(t, c.Name, a.Container)
		if a.Op == plan.OpStartContainer {
			require.Equal(t, pod.StateCreated, c.State)
			require.Equal(t, newest, c.SandboxID, "%v in an old sandbox", a)
		}
		if a.Op == plan.OpStopContainer {
			require.GreaterOrEqual(t, a.GraceSeconds, int64(2))
		}
	default:
	}
}

// checkRecord checks that the record never moves backwards.
func checkRecord(t *rapid.T, before, after pod.Record, now pod.Timestamp) {
	require.GreaterOrEqual(t, after.Phase, before.Phase)
	require.GreaterOrEqual(t, after.Sandbox.Attempts, before.Sandbox.Attempts, "INV-11")
	for name, cr := range before.Containers {
		require.GreaterOrEqual(t, after.Containers[name].Attempts, cr.Attempts, "INV-11: %s", name)
	}
	if before.Outcome != nil {
		require.Equal(t, before.Outcome, after.Outcome, "INV-2")
	}
	if before.Stop != nil {
		require.Equal(t, before.Stop.GraceSeconds, after.Stop.GraceSeconds)
		limit := before.Stop.Deadline.Until(now)
		if graceMayBegin(before) {
			limit = time.Duration(before.Stop.GraceSeconds) * time.Second
		}
		require.LessOrEqual(t, after.Stop.Deadline.Until(now), limit, "INV-5")
		require.Equal(t, before.Stop.Delete, after.Stop.Delete)
	}
	require.True(t, before.Started.IsZero() || before.Started.Wall.Equal(after.Started.Wall), "INV-28")
}

// graceMayBegin reports whether the next plan may begin the grace period of a terminating pod: the period is pending, or a preStop
// hook could not start or was interrupted for the first time.
func graceMayBegin(rec pod.Record) bool {
	for _, cr := range rec.Containers {
		h := cr.PreStop
		interrupted := h.Stage == pod.HookStarted && !h.Mine
		if h.Stage == pod.HookPending || interrupted && !h.Repeated {
			return true
		}
	}
	return rec.Stop.GracePending
}
