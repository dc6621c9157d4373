package controller

import (
	"fmt"
	"strconv"
	"strings"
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

// NewJobName returns an unused name for RunCronJob or RunCommand. The name ends with the Unix time in seconds, so it differs from
// the names of scheduled Jobs, which end with the Unix time in minutes.
func (m *Manager) NewJobName(from types.NamespacedName, now time.Time) string {
	prefix := strings.TrimRight(fmt.Sprintf("%.52s", from.Name), ".") // leaves room for the time
	for n := now.Unix(); ; n++ {
		if name := prefix + "-" + strconv.FormatInt(n, 10); m.userOfJobName(from.Namespace, name) == "" {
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

func (m *Manager) checkJobName(namespace, name string) error {
	if len(name) > validation.DNS1123LabelMaxLength || len(validation.IsDNS1123Subdomain(name)) > 0 {
		return fmt.Errorf("the name %.80q is invalid: use at most 63 lowercase letters, digits, '-' and '.'", name)
	}
	if user := m.userOfJobName(namespace, name); user != "" {
		return nameInUse(name, user)
	}
	return nil
}

func nameInUse(name, user string) error {
	return fmt.Errorf("the name %q is in use by %s; choose another, or omit it", name, user)
}

// Check returns an error if the Job cannot start.
func (e RunCronJob) Check(m *Manager) error {
	object, declared := m.pods.Sources.Workload(e.key()).(*batchv1.CronJob)
	if !declared {
		return fmt.Errorf("CronJob %q does not exist in namespace %q", e.CronJob.Name, e.CronJob.Namespace)
	}
	if err := m.checkJobName(e.CronJob.Namespace, e.Job); err != nil {
		return err
	}
	state := m.workloads.states[e.key()]
	return state.CheckManualRun(object)
}

func (e RunCronJob) handle(m *Manager) {
	object, declared := m.pods.Sources.Workload(e.key()).(*batchv1.CronJob)
	if !declared {
		return
	}
	m.workloads.editState(e.key(), func(state *workload.State) { state.StartManualRun(object, e.Job, m.now) })
	m.pods.Emit(workloadEvent(object, corev1.EventTypeNormal, "SuccessfulCreate", "Created job "+e.Job+" on request"))
	m.changes.schedule(stepPlan)
}

// DeleteJob deletes a Job of a CronJob or a command Job, and its pods.
type DeleteJob struct {
	podmanager.ControllerEvent
	Job types.NamespacedName
}

// Exists reports whether there is such a Job.
func (e DeleteJob) Exists(m *Manager) bool {
	_, ofCronJob := m.cronJobOf(e.Job)
	return ofCronJob || m.workloads.isCommandJob(jobKey(e.Job.Namespace, e.Job.Name))
}

// cronJobOf returns the CronJob that a Job belongs to. The Job may be active, or finished and still in the CronJob's history.
func (m *Manager) cronJobOf(job types.NamespacedName) (key apps.Key, found bool) {
	for _, p := range m.workloads.order {
		if _, isRun := m.workloads.states[p.key].Runs[job.Name]; isRun && p.key.Kind == "CronJob" && p.key.Namespace == job.Namespace {
			return p.key, true
		}
	}
	return apps.Key{}, false
}

func (e DeleteJob) handle(m *Manager) {
	if key := jobKey(e.Job.Namespace, e.Job.Name); m.workloads.isCommandJob(key) {
		m.workloads.forget(key)
		return
	}
	key, found := m.cronJobOf(e.Job)
	if !found {
		return
	}
	m.workloads.editState(key, func(state *workload.State) { state.DeleteRun(e.Job.Name) })
	object := m.pods.Sources.Workload(key)
	m.pods.Emit(workloadEvent(object, corev1.EventTypeNormal, "SuccessfulDelete", "Deleted job "+e.Job.Name+" on request"))
	m.changes.schedule(stepPlan)
}
