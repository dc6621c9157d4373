package controller

import (
	"fmt"
	"slices"

	batchv1 "k8s.io/api/batch/v1"
	"k8s.io/apimachinery/pkg/util/sets"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/controller/workload"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podmanager"
)

// A command Job ([workload.Command]) is planned like a declared Job, but its stored state takes the place of a manifest. The Job owns
// its pod, belongs to no application and publishes no progress. So no rollout, release or problem takes the Job into account.

// commandJobsMax limits the command Jobs of a node. The oldest finished Job makes room for a new Job.
const commandJobsMax = 20

// commandOrigin is the origin of command Jobs. The agent does not recognize a sandbox without an origin as its own.
const commandOrigin = "nodelet create job"

// RunCommand starts a command Job, after Check has allowed it.
type RunCommand struct {
	podmanager.ControllerEvent
	From           apps.Key
	Job, Container string
	Command        []string
	Overrides      apps.CommandOverrides
}

func jobKey(namespace, name string) apps.Key {
	return apps.Key{Kind: "Job", Namespace: namespace, Name: name}
}

// Check returns the workload's containers that the Job omits, or an error if the Job cannot start.
func (e RunCommand) Check(m *Manager) (omitted []string, err error) {
	if _, omitted, err = e.newState(m); err != nil {
		return nil, err
	}
	if active, _ := m.workloads.commandJobs(); active >= commandJobsMax {
		return nil, fmt.Errorf("%d commands are still active, which is the limit; nodelet delete job/NAME cancels a command", active)
	}
	if key := jobKey(e.From.Namespace, e.Job); m.HasWorkloadState(key) { // a removed Job is remembered so that it does not run again
		return nil, nameInUse(e.Job, key.String())
	}
	return omitted, m.checkJobName(e.From.Namespace, e.Job)
}

func (e RunCommand) newState(m *Manager) (_ workload.State, omitted []string, _ error) {
	switch from := m.workloads.plans[e.From]; {
	case from == nil:
		return workload.State{}, nil, fmt.Errorf("%s %q does not exist in namespace %q", e.From.Kind, e.From.Name, e.From.Namespace)
	case from.FirstReplica == nil:
		return workload.State{}, nil, fmt.Errorf("%s runs only its own command", e.From)
	default:
		return from.NewCommand(e.Job, e.Container, e.Command, e.Overrides, m.now)
	}
}

func (e RunCommand) handle(m *Manager) {
	state, _, err := e.newState(m)
	if err != nil {
		return // Check has reported the error
	}
	if active, finished := m.workloads.commandJobs(); len(finished) > 0 && active+len(finished) >= commandJobsMax {
		m.workloads.forget(finished[0])
	}
	key := jobKey(e.From.Namespace, e.Job)
	m.workloads.storeState(key, state)
	m.changes.WorkloadChanged(key)
	m.changes.schedule(stepPlan)
}

func (w *workloads) isCommandJob(key apps.Key) bool { return w.states[key].Command != nil }

// commandJobs counts the active command Jobs, and lists the finished command Jobs, oldest first.
func (w *workloads) commandJobs() (active int, finished []apps.Key) {
	result := func(key apps.Key) *workload.Result { return w.states[key].Runs[key.Name].Result }
	for _, p := range w.order {
		switch {
		case !w.isCommandJob(p.key):
		case result(p.key) == nil:
			active++
		default:
			finished = append(finished, p.key)
		}
	}
	slices.SortStableFunc(finished, func(a, b apps.Key) int { return result(a).At.Wall.Compare(result(b).At.Wall) })
	return active, finished
}

// addCommandJobs adds the command Jobs of the changed workloads to changed, because such a Job lasts only as long as its workload.
func (w *workloads) addCommandJobs(changed sets.Set[apps.Key]) {
	if len(changed) == 0 {
		return
	}
	for key := range w.states {
		switch command := w.states[key].Command; {
		case command == nil:
		case w.sources.SourceOf(key) != nil: // a manifest has taken the Job's name
			w.forget(key)
		case changed.Has(command.From):
			changed.Insert(key)
		}
	}
}

// manifestOf returns a workload and its source, or nil. A command Job has the source of the workload that it was copied from.
func (w *workloads) manifestOf(key apps.Key) (apps.Object, *podmanager.Snapshot) {
	state := w.states[key]
	if state.Command == nil {
		return w.sources.Workload(key), w.sources.SourceOf(key)
	}
	source := w.sources.SourceOf(state.Command.From)
	if source == nil {
		return nil, nil
	}
	job := &batchv1.Job{Spec: state.Runs[key.Name].Spec}
	job.Namespace, job.Name = key.Namespace, key.Name
	job.Annotations = map[string]string{pod.SourceAnnotation: source.Source, pod.OriginAnnotation: commandOrigin}
	return job, source
}
