package sim

import (
	"time"

	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/controller"
	"nodelet.dev/nodelet/internal/pod"
)

// This file checks that an early pass of a probe only brings traffic (INV-50). The oracle tells the runs apart by their times, and
// does not rely on what the schedule calls them. The checks of INV-8 and checkProbeStart use its result too.

// isRegular reports whether a pass of the due run may have lasting effects.
func (p *probeWorker) isRegular() bool {
	probe := p.target.Probe()
	period, since := time.Duration(max(probe.PeriodSeconds, 1))*time.Second, p.schedule.Due().Sub(p.firstRun)
	isQuick := p.key.kind == pod.Readiness && probe.Exec == nil && since < period
	hasPassed := p.result == pod.Passed || p.run() != nil && p.key.kind == pod.Readiness && p.run().readinessPassed
	return !p.key.provisional && (since%period == 0 || isQuick || hasPassed || probe.SuccessThreshold > 1)
}

func (r *run) onRegularPass(kind pod.ProbeKind) {
	r.startupPassed = r.startupPassed || kind == pod.Startup
	r.readinessPassed = r.readinessPassed || kind == pod.Readiness
}

// runsTemporaryServer reports whether a slowly starting program passes the repetitions of its probes, as a database does while it
// initializes. The regular runs miss that server.
func (c *container) runsTemporaryServer(now simTime) bool {
	const serverTime = 15 * time.Second
	return c.healthyAt != never && c.run != nil && now < c.healthyAt && now-c.run.startedAt < serverTime && c.Attempt%2 == 0
}

// checkRolloutsAwaitRegularPass checks that a workload counts no pod as available whose probes have passed only early.
func (m countingManager) checkRolloutsAwaitRegularPass(status controller.Status) {
	for _, v := range status.Workloads {
		pods, passed := m.w.agent.manager.Pods, 0
		for key := range pods.ByOwner[v.Key] {
			if i := pods.Entries[key].Active; i == nil || !i.IsReady() || !m.w.oracle.lacksRegularPass(i.Report.Pod.UID, i.Report.Observed) {
				passed++
			}
		}
		if total := len(pods.ByOwner[v.Key]); passed < total && v.Status.Available > passed {
			m.w.violate("INV-50", "%s has %d available pods, but regular runs have passed only in %d", v.Key, v.Status.Available, passed)
		}
	}
}

// lacksRegularPass reports whether a container of a workload's template runs, and has yet to pass a regular run of a probe.
func (t *oracle) lacksRegularPass(uid types.UID, observed pod.Observation) bool {
	for _, r := range t.pod(uid).runs {
		inst, isObserved := observed.ByID(r.c.ID)
		if !isObserved || inst.State != pod.StateRunning || r.c.createdExternally || pod.Injected(r.c.spec) {
			continue
		}
		if r.c.spec.StartupProbe != nil && !r.startupPassed || r.c.spec.ReadinessProbe != nil && !r.readinessPassed {
			return true
		}
	}
	return false
}
