package controller

import (
	"fmt"
	"strconv"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/validation"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/controller/workload"
	"nodelet.dev/nodelet/internal/podmanager"
)

// RunCronJob starts a Job of a CronJob outside its schedule, after Check has allowed it.
type RunCronJob struct {
	podmanager.ControllerEvent
	CronJob types.NamespacedName
	Job     string
}

func (e RunCronJob) key() apps.Key { return apps.Key{Kind: "CronJob", NamespacedName: e.CronJob} }

// NewJobName returns an unused name for RunCronJob. The name ends with the Unix time in seconds, so it differs from the names of
// scheduled Jobs, which end with the Unix time in minutes.
func (m *Manager) NewJobName(cronJob types.NamespacedName, now time.Time) string {
	for n := now.Unix(); ; n++ {
		if name := cronJob.Name + "-" + strconv.FormatInt(n, 10); m.userOfJobName(cronJob.Namespace, name) == "" {
			return name
		}
	}
}

// userOfJobName returns the workload or pod whose name would conflict with a Job of the given name or with that Job's pods. It
// returns "" if the name is free.
func (m *Manager) userOfJobName(namespace, name string) string {
	for _, p := range m.workloads.order {
		if p.key.Namespace != namespace {
			continue
		}
		if _, isRun := m.workloads.states[p.key].Runs[name]; isRun || p.key.Name+p.podNameSuffix == name {
			return p.key.String()
		}
	}
	first := types.NamespacedName{Namespace: namespace, Name: apps.PodName(name, 0)}
	if m.pods.Pods.Entries[m.pods.Pods.KeyForName(first)] != nil {
		return "pod " + first.Name
	}
	return ""
}

// Check returns an error if the Job cannot start.
func (e RunCronJob) Check(m *Manager) error {
	object, declared := m.pods.Sources.Workload(e.key()).(*batchv1.CronJob)
	if !declared {
		return fmt.Errorf("CronJob %q does not exist in namespace %q", e.CronJob.Name, e.CronJob.Namespace)
	}
	if len(e.Job) > validation.DNS1123LabelMaxLength || len(validation.IsDNS1123Subdomain(e.Job)) > 0 {
		return fmt.Errorf("the name %.80q is invalid: use at most 63 lowercase letters, digits, '-' and '.'", e.Job)
	}
	if user := m.userOfJobName(e.CronJob.Namespace, e.Job); user != "" {
		return fmt.Errorf("the name %q is in use by %s; choose another, or omit it", e.Job, user)
	}
	state := m.workloads.states[e.key()]
	return state.CheckManualRun(object)
}

func (e RunCronJob) handle(m *Manager) {
	object, declared := m.pods.Sources.Workload(e.key()).(*batchv1.CronJob)
	if !declared {
		return
	}
	m.workloads.editState(e.key(), func(state *workload.State) { state.StartRun(object, e.Job, m.now) })
	m.pods.Emit(workloadEvent(object, corev1.EventTypeNormal, "SuccessfulCreate", "Created job "+e.Job+" on request"))
	m.changes.schedule(stepPlan)
}

// DeleteJob deletes a Job of a CronJob, and its pods.
type DeleteJob struct {
	podmanager.ControllerEvent
	Job types.NamespacedName
}

// CronJobOf returns the CronJob that a Job belongs to. The Job may be active, or finished and still in the CronJob's history.
func (m *Manager) CronJobOf(job types.NamespacedName) (key apps.Key, found bool) {
	for _, p := range m.workloads.order {
		if _, isRun := m.workloads.states[p.key].Runs[job.Name]; isRun && p.key.Kind == "CronJob" && p.key.Namespace == job.Namespace {
			return p.key, true
		}
	}
	return apps.Key{}, false
}

func (e DeleteJob) handle(m *Manager) {
	key, found := m.CronJobOf(e.Job)
	if !found {
		return
	}
	m.workloads.editState(key, func(state *workload.State) { state.DeleteRun(e.Job.Name) })
	object := m.pods.Sources.Workload(key)
	m.pods.Emit(workloadEvent(object, corev1.EventTypeNormal, "SuccessfulDelete", "Deleted job "+e.Job.Name+" on request"))
	m.changes.schedule(stepPlan)
}
