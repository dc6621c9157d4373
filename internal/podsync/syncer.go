package podsync

import (
	"maps"
	"reflect"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/plan"
	"nodelet.dev/nodelet/internal/podsync/status"
)

// Settings are what all pods of a node have in common. Its functions only look something up
// and are called from the goroutines of all pods.
type Settings struct {
	// Plan decides what to do for a pod: plan.Compute.
	Plan func(plan.Input) plan.Plan
	// Limits returns the delays that hold now.
	Limits func() plan.Limits
	// Uses, if set, returns a sum over what a container made now would use of ConfigMaps and
	// Secrets, to be compared with the one that an instance has.
	Uses func(p *corev1.Pod, container, has string) string
	// HostIPs and RuntimeName go into each status.
	HostIPs     []string
	RuntimeName string
	// CurrentHostIPs, if set, replaces HostIPs for a node whose addresses can change.
	CurrentHostIPs func() []string
}

func (s *Settings) hostIPs() []string {
	if s.CurrentHostIPs != nil {
		return s.CurrentHostIPs()
	}
	return s.HostIPs
}

// Syncer is what the worker of one pod knows, and what it has under way. It belongs to one goroutine.
type Syncer struct {
	settings *Settings
	pod      *corev1.Pod
	record   pod.Record
	observed pod.Observation // the newest
	// actedAt is when the newest wave or stop ended: what was seen before counts no more.
	actedAt time.Time
	// lookAgain says that what is observed is older than the end of a stop.
	lookAgain bool
	// planned is the newest plan that came of an observation, plannedFrom.
	planned     plan.Plan
	plannedFrom pod.Observation
	inspections inspections

	waves   waves
	actions actions
	disk    disk
	probes  probes
	// leaving says that nothing new is begun.
	leaving bool
	effects []Effect // since the last step
}

// New returns the Syncer of a pod, with what is remembered of it.
func New(settings *Settings, p *corev1.Pod, rec pod.Record) *Syncer {
	return &Syncer{
		settings: settings, pod: p,
		// What volumes are filled from may have changed while no agent ran.
		record:  plan.RefreshVolumes(rec),
		actions: newActions(), disk: disk{record: rec}, probes: newProbes(rec),
	}
}

// Pod returns the desired pod.
func (s *Syncer) Pod() *corev1.Pod { return s.pod }

// Record returns what is remembered of the pod.
func (s *Syncer) Record() pod.Record { return s.record }

// Observed returns the newest observation.
func (s *Syncer) Observed() pod.Observation { return s.observed }

// Receive takes in what happened, and reports whether [Syncer.Next] is to be called: a
// listing that shows what is known changes nothing, as nearly all do.
func (s *Syncer) Receive(now pod.Timestamp, n News) bool {
	if n.Wave != nil {
		s.waveEnded(now, *n.Wave)
	}
	if n.Action != nil {
		s.actionEnded(now, *n.Action)
	}
	if n.Saved != nil {
		s.saved(now, *n.Saved)
	}
	missed := s.read(now, n.Mail)
	return n.Wave != nil || n.Action != nil || n.Saved != nil || n.Mail.News || missed
}

// read takes the mail in. It reports whether a listing shows what is not known.
func (s *Syncer) read(now pod.Timestamp, m Mail) (missed bool) {
	if m.Pod != nil {
		s.pod = m.Pod
	}
	if m.Resize != nil {
		s.record.PendingResize = m.Resize.Pending
	}
	if m.Stop != nil {
		s.requestStop(now, *m.Stop)
	}
	if m.Suspend != nil {
		s.requestSuspend(now, m.Suspend.Request)
	}
	if m.Pod != nil || m.Retry {
		s.record = plan.RetryNow(s.record, now)
	}
	s.record.Held = s.record.Held && !m.Release
	if !m.InspectAfter.IsZero() {
		s.inspections.requested = m.InspectAfter
	}
	if m.Restart != nil {
		s.record = plan.RequestRestart(s.record, s.pod, *m.Restart, now)
	}
	if m.Observed != nil {
		s.compare(*m.Observed)
		if s.observed.TakenAt.Before(m.Observed.TakenAt) {
			s.observed = *m.Observed
			s.lookAgain = s.lookAgain && !s.observed.TakenAt.After(s.actedAt)
			s.waves.inspected()
		}
	}
	s.probed(now, m.Probed)
	return m.Listed != nil && s.misses(*m.Listed)
}

// requestStop merges a request to end the pod into the record. What a wave is doing is cut
// short when it must not go on: starts at once, and stops when the grace got shorter.
func (s *Syncer) requestStop(now pod.Timestamp, req pod.StopRequest) {
	before := s.record.Stop
	s.record = plan.RequestStop(s.record, s.pod, req, now)
	if s.waves.running && (before == nil || s.record.Stop.GraceSeconds < before.GraceSeconds) {
		s.do(CancelWave{})
	}
}

// requestSuspend is requestStop for a suspension.
func (s *Syncer) requestSuspend(now pod.Timestamp, req *pod.SuspendRequest) {
	before := s.record.Suspension
	s.record = plan.RequestSuspend(s.record, s.pod, req, now)
	if s.waves.running && req != nil && (before == nil || s.record.Suspension.GraceSeconds < before.GraceSeconds) {
		s.do(CancelWave{})
	}
}

// misses holds what is known against a listing, the net under all that tells of changes:
// where one that began after the newest look shows other states, there is to be another
// look.
func (s *Syncer) misses(listed pod.Observation) bool {
	known := latest(s.actedAt, latest(s.observed.TakenAt, s.observed.DoneAt))
	if s.waves.running || !listed.TakenAt.After(known) || maps.Equal(listed.States(), s.observed.States()) {
		return false
	}
	s.actedAt = latest(listed.TakenAt, listed.DoneAt)
	return true
}

// compare judges what somebody saw of the pod beside what is known. Of two looks side by
// side the one that began later may show the older state: where they differ neither
// counts, as if a wave had ended since.
func (s *Syncer) compare(o pod.Observation) {
	if o.Overlaps(s.observed) && !same(o, s.observed) {
		s.actedAt = latest(s.actedAt, latest(o.DoneAt, s.observed.DoneAt))
	}
}

// same reports whether two looks show the same. Termination messages are added to one of
// them only.
func same(a, b pod.Observation) bool {
	return reflect.DeepEqual(a.Sandboxes, b.Sandboxes) && slices.EqualFunc(a.Containers, b.Containers, func(x, y pod.Container) bool {
		x.Message, y.Message = "", ""
		return reflect.DeepEqual(x, y)
	})
}

func latest(a, b time.Time) time.Time {
	if a.Before(b) {
		return b
	}
	return a
}

// EndUnrecorded reports whether the end of an instance has yet to be recorded. Only that of
// the newest one ever is.
func (s *Syncer) EndUnrecorded(o pod.Observation, c pod.Container) bool {
	if c.State != pod.StateExited {
		return false
	}
	if newest, _ := o.Latest(c.Name); newest.ID != c.ID {
		return false
	}
	cr := s.record.Container(c.Name)
	for _, known := range []*pod.Exit{cr.Exit, cr.Previous} {
		if known != nil && (known.ContainerID == c.ID || known.Attempt > c.Attempt) {
			return false
		}
	}
	return true
}

// Next returns what to do now.
func (s *Syncer) Next(now pod.Timestamp) []Effect {
	switch {
	case s.leaving:
	case s.waves.running:
		s.reportHeld(now)
		s.startActions(now)
	default:
		s.plan(now)
	}
	out := s.effects
	s.effects = nil
	return out
}

func (s *Syncer) do(e Effect) { s.effects = append(s.effects, e) }

func (s *Syncer) event(e plan.Event) { s.do(Event{e}) }

// warn tells of trouble with the pod as a whole.
func (s *Syncer) warn(message string) {
	s.event(plan.Event{Type: corev1.EventTypeWarning, Reason: "FailedSync", Message: message})
}

// plan decides what to do.
func (s *Syncer) plan(now pod.Timestamp) {
	s.takeBack()
	observed := s.observed
	if s.lookAgain {
		observed = pod.Observation{}
	}
	next := s.settings.Plan(plan.Input{
		Pod: s.pod, Observed: observed, Record: s.record,
		ActedAt: s.actedAt, Now: now, Limits: s.settings.Limits(), Uses: s.uses(),
	})
	s.record = next.Record
	for _, e := range next.Events {
		s.event(e)
	}
	if !next.InspectFirst {
		s.planned, s.plannedFrom, s.inspections.planned = next, s.observed, s.inspections.succeeded
		s.publish(now)
		s.probe(now)
		s.wantActions(now, next.Background)
	}
	if s.record.Phase != pod.PhaseFinished {
		s.act(now, next)
	}
}

// uses returns what the containers would use now that are restarted when it changes.
func (s *Syncer) uses() map[string]string {
	if s.settings.Uses == nil {
		return nil
	}
	var out map[string]string
	for _, name := range pod.RestartsOnChange(s.pod) {
		if sum, paced := pod.RolledOutUses(s.pod, name); paced && sum != s.settings.Uses(s.pod, name, "") {
			continue // the rollout has not reached this pod
		}
		if out == nil {
			out = map[string]string{}
		}
		latest, _ := s.observed.LatestIn("", name)
		out[name] = s.settings.Uses(s.pod, name, latest.Uses)
	}
	return out
}

// publish makes the newest status, and reports it.
func (s *Syncer) publish(now pod.Timestamp) {
	st := status.Compute(status.Input{
		Pod: s.pod, Observed: s.plannedFrom, Record: s.record, Waits: s.planned.Why,
		HostIPs: s.settings.hostIPs(), Runtime: s.settings.RuntimeName, Now: now,
	})
	if s.record.Status == nil || !equality.Semantic.DeepEqual(*s.record.Status, st) {
		s.record.Status = &st
	}
	s.report()
}

// report tells the newest status. What the probes concluded is told once it is on
// disk: told before, the next agent could show a pod as ready that was seen to be
// sick, or the other way round (INV-10). A disk that takes nothing holds up
// nothing.
func (s *Syncer) report() {
	s.disk.holdsReport = s.disk.failure == nil && probedElse(s.disk.record, s.record)
	if s.disk.holdsReport {
		return
	}
	s.do(Report{
		Pod: s.pod, Status: s.record.Status, Phase: s.record.Phase, Waits: s.planned.Why,
		Deletion: s.record.Deletion(), Plan: s.planned, Record: s.record, Observed: s.observed, InspectedAt: s.inspections.planned,
	})
}

// reportHeld brings what is held back to the disk, and reports it when it is there.
func (s *Syncer) reportHeld(now pod.Timestamp) {
	if s.disk.holdsReport {
		s.save(now)
		s.report()
	}
}

// Leave says that nothing new is to be begun: the agent ends and the pod runs on, or nothing
// is left of it.
func (s *Syncer) Leave() {
	s.leaving = true
	s.setProbes(nil)
	for _, a := range s.actions.running {
		if a.action.Op == plan.OpPullImage {
			s.do(CancelAction{a.action})
		}
	}
}

// Idle reports whether nothing is under way.
func (s *Syncer) Idle() bool {
	return !s.waves.running && len(s.actions.running) == 0 && s.disk.syncing == 0
}
