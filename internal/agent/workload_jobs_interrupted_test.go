package agent

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/host/systemd"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// tenMinuteTask is a container that works for ten minutes. It answers SIGTERM after five seconds, with the given exit code.
func tenMinuteTask(name string, exitCode int) string {
	return fmt.Sprintf(`{name: %s, image: "app:1", command: [sh, -c, "trap 'sleep 5; exit %d' TERM; sleep 600 & wait"]}`, name, exitCode)
}

const jobSidecar = `{name: proxy, image: "app:1", env: [{name: ` + pod.JobSidecarEnv + `, value: "true"}]}`

// jobFixture runs a Job or CronJob named job.
type jobFixture struct {
	*testAgent
	logind *fakeLogind
	set    objects.Set
}

func withJob(t *testing.T, kind, jobFields, podFields string, test func(j jobFixture)) {
	t.Helper()
	spec := fmt.Sprintf("{template: {spec: {%s}}, %s}", podFields, jobFields)
	if kind == "CronJob" {
		spec = fmt.Sprintf(`{schedule: "1 0 * * *", timeZone: UTC, jobTemplate: {spec: %s}}`, spec)
	}
	set := jobSet(t, kind, spec)
	withShutdown(t, shutdownGracePeriods(30*time.Second, 10*time.Second), func(s *testAgent, logind *fakeLogind) {
		s.sendSet(set)
		s.advance(2 * time.Minute)
		require.NotEmpty(s, s.running())
		test(jobFixture{s, logind, set})
	})
}

// result returns "" while the Job, or the run of the CronJob, is active.
func (j jobFixture) result() string {
	switch status := j.a.Status(j.Context()).Workloads[0].Status; {
	case status.Active > 0:
		return ""
	case status.Reason == apps.ReasonScheduled && status.Succeeded == 1:
		return apps.ReasonCompleted
	default:
		return status.Reason
	}
}

func (j jobFixture) drainFor(d time.Duration, meanwhile func()) {
	require.NoError(j, j.a.Drain(j.Context()))
	j.advance(d)
	meanwhile()
	j.sendSet(j.set)
	require.NoError(j, j.a.Undrain(j.Context()))
}

func (j jobFixture) shutDownAndBoot() {
	j.logind.beginShutdown(0)
	j.advance(time.Minute)
	j.logind.current = systemd.ShutdownSignal{}
	j.powerCycle()
	j.sendSet(j.set)
}

func (j jobFixture) shutDownAndCancel() {
	j.logind.beginShutdown(0)
	j.advance(time.Second)
	j.logind.cancelShutdown()
}

// jobInterruptions stop all pods and let them run again. The short ones end while a task is still answering SIGTERM.
func jobInterruptions() map[string]func(jobFixture) {
	return map[string]func(jobFixture){
		"drain":                   func(j jobFixture) { j.drainFor(time.Minute, func() {}) },
		"short drain":             func(j jobFixture) { j.drainFor(time.Second, func() {}) },
		"drain and restart":       func(j jobFixture) { j.drainFor(time.Minute, j.restart) },
		"short drain and restart": func(j jobFixture) { j.drainFor(time.Second, j.restart) },
		"drain and reboot":        func(j jobFixture) { j.drainFor(time.Minute, j.powerCycle) },
		"short drain and reboot":  func(j jobFixture) { j.drainFor(time.Second, j.powerCycle) },
		"shutdown":                jobFixture.shutDownAndBoot,
		"short shutdown":          jobFixture.shutDownAndCancel,
	}
}

// forEachInterruptedJob runs a test for each shape of Job and each interruption.
func forEachInterruptedJob(t *testing.T, backoffLimit int, test func(j jobFixture, interrupt func(jobFixture))) {
	t.Helper()
	never, onFailure := "restartPolicy: Never, ", "restartPolicy: OnFailure, "
	task := "containers: [" + tenMinuteTask("main", 0) + "]"
	for name, c := range map[string]struct{ kind, job, pod string }{
		"exit code 0":    {"Job", "", never + task},
		"exit code 1":    {"Job", "", never + "containers: [" + tenMinuteTask("main", 1) + "]"},
		"OnFailure":      {"Job", "", onFailure + task},
		"CronJob":        {"CronJob", "", never + task},
		"Indexed":        {"Job", "completionMode: Indexed, completions: 2, parallelism: 2, podReplacementPolicy: Failed", never + task},
		"init container": {"Job", "", onFailure + "initContainers: [" + tenMinuteTask("init", 0) + `], containers: [{name: main, image: "app:1", command: ["true"]}]`},
		"native sidecar": {"Job", "", onFailure + `initContainers: [{name: proxy, image: "app:1", restartPolicy: Always}], ` + task},
		"job sidecar":    {"Job", "", never + "containers: [" + tenMinuteTask("main", 0) + ", " + jobSidecar + "]"},
	} {
		for how, interrupt := range jobInterruptions() {
			if strings.Contains(how, " and ") && name != "exit code 0" && name != "Indexed" {
				continue // what is stored does not depend on the containers
			}
			t.Run(name+"/"+how, func(t *testing.T) {
				withJob(t, c.kind, fmt.Sprintf("backoffLimit: %d, %s", backoffLimit, c.job), c.pod, func(j jobFixture) { test(j, interrupt) })
			})
		}
	}
}

func TestInterruptedJobRunsAgainWithoutFailure(t *testing.T) {
	needs.Long(t)
	forEachInterruptedJob(t, 1, func(j jobFixture, interrupt func(jobFixture)) {
		containers := len(j.running())
		for range 2 {
			interrupt(j)
			j.advance(time.Minute)
			require.Empty(j, j.result())
			require.Len(j, j.running(), containers)
		}
		j.advance(10 * time.Minute)
		require.Equal(j, apps.ReasonCompleted, j.result())
	})
}

func TestInterruptedJobWithoutRetriesFails(t *testing.T) {
	needs.Long(t)
	forEachInterruptedJob(t, 0, func(j jobFixture, interrupt func(jobFixture)) {
		starts := len(j.calls("StartContainer", ""))
		for range 2 {
			interrupt(j)
			j.advance(time.Minute)
			require.Empty(j, j.running())
			require.Len(j, j.calls("StartContainer", ""), starts)
		}
		for _, p := range j.a.Snapshot().Pods.Started {
			require.Contains(j, j.getPod(p.Pod.Name).Status.Message, "before it had finished")
		}
		w, advice := j.a.Status(j.Context()).Workloads[0], "change its template"
		if w.Kind == "CronJob" {
			advice = "nodelet create job --from shop/cronjob/job"
		}
		require.Contains(j, w.Status.Reason+w.Status.Message, apps.ReasonInterrupted)
		require.Contains(j, w.Status.Message, advice)
		require.Contains(j, j.cause(apps.ProblemJobFailed), "was interrupted by a drain or a shutdown")
		require.Contains(j, j.a.Problems()[0].Remedy, advice)
	})
}

// A pod that still waits for its image has done no work, so its replacement repeats nothing.
func TestJobWithoutRetriesSurvivesInterruptionBeforeItBegins(t *testing.T) {
	needs.Long(t)
	for how, interrupt := range jobInterruptions() {
		t.Run(how, func(t *testing.T) {
			set := jobSet(t, "Job", `{backoffLimit: 0, template: {spec: {restartPolicy: Never,
				initContainers: [{name: proxy, image: "app:1", restartPolicy: Always}],
				containers: [{name: main, image: "late:1", command: ["true"]}]}}}`)
			withShutdown(t, shutdownGracePeriods(30*time.Second, 10*time.Second), func(s *testAgent, logind *fakeLogind) {
				j := jobFixture{s, logind, set}
				j.cri.SetImage(fakecri.Image{Ref: "late:1", PullError: errors.New("the registry is down")})
				j.sendSet(set)
				j.advance(time.Minute)
				require.Equal(j, []string{"job-0 proxy"}, j.running())
				interrupt(j)
				j.cri.SetImage(fakecri.Image{Ref: "late:1"})
				j.advance(10 * time.Minute)
				require.Equal(j, apps.ReasonCompleted, j.result())
			})
		})
	}
}

// The agent has not seen the exit when the interruption begins, and the sidecar still runs.
func TestJobThatFinishedBeforeInterruptionKeepsItsResult(t *testing.T) {
	needs.Long(t)
	for _, c := range []struct {
		policy   string
		exitCode int32
		result   string
	}{{"Never", 0, apps.ReasonCompleted}, {"OnFailure", 0, apps.ReasonCompleted}, {"Never", 1, batchv1.JobReasonBackoffLimitExceeded}} {
		for how, interrupt := range jobInterruptions() {
			t.Run(fmt.Sprint(c.policy, " ", c.exitCode, "/", how), func(t *testing.T) {
				fields := "restartPolicy: " + c.policy + ", containers: [" + tenMinuteTask("main", 0) + ", " + jobSidecar + "]"
				withJob(t, "Job", "backoffLimit: 0", fields, func(j jobFixture) {
					j.cri.Inject(fakecri.Fault{RPC: "Event"})
					starts := j.calls("StartContainer", "")
					main := fakecri.ContainerKey{UID: string(j.uid("job-0")), Name: "main"}
					require.NoError(j, j.cri.ExitNamed(main, c.exitCode, ""))
					interrupt(j)
					j.advance(time.Minute)
					require.Equal(j, c.result, j.result())
					require.Len(j, j.calls("StartContainer", ""), len(starts))
				})
			})
		}
	}
}

// A replacement would start at once, so a stop counts against backoffLimit.
func TestStoppedPodOfJobFailsDespiteExitCode0(t *testing.T) {
	withJob(t, "Job", "backoffLimit: 0", "restartPolicy: Never, containers: ["+tenMinuteTask("main", 0)+"]", func(j jobFixture) {
		require.NoError(j, j.a.StopPod(j.Context(), "shop", "job-0", nil))
		j.advance(time.Minute)
		require.Equal(j, batchv1.JobReasonBackoffLimitExceeded, j.result())
		require.Equal(j, "Stopped", j.getPod("job-0").Status.Reason)
	})
}

// All of these containers answer SIGTERM with exit code 0.
func TestDrainOfClusterPodsThatRunToCompletion(t *testing.T) {
	withAgent(t, fakecri.Options{}, []string{pod.ClusterSource}, func(s *testAgent) {
		clusterPod := func(name string, policy corev1.RestartPolicy, owners ...metav1.OwnerReference) *corev1.Pod {
			p := newPod(name)
			p.UID, p.Spec.RestartPolicy, p.OwnerReferences = types.UID(name), policy, owners
			p.Spec.Containers[0].Command = []string{"sh", "-c", "trap 'exit 0' TERM; sleep 600 & wait"}
			return p
		}
		job := metav1.OwnerReference{APIVersion: "batch/v1", Kind: "Job", Name: "job", UID: "job", Controller: new(true)}
		s.send(pod.ClusterSource, clusterPod("never", "Never", job), clusterPod("on-failure", "OnFailure", job), clusterPod("bare", "Never"))
		require.NoError(s, s.a.Drain(s.Context()))
		s.advance(time.Minute)
		require.NoError(s, s.a.Undrain(s.Context()))
		s.advance(time.Minute)
		require.Equal(s, corev1.PodFailed, s.getPod("never").Status.Phase)
		require.Equal(s, corev1.PodSucceeded, s.getPod("bare").Status.Phase)
		require.Equal(s, []string{"on-failure main"}, s.running())
	})
}

func TestDrainedHookWithoutRetriesNeedsRestart(t *testing.T) {
	needs.Long(t)
	for _, kind := range []string{"Job", "Pod"} {
		t.Run(kind, func(t *testing.T) {
			withChart(t, func(c chartFixture) {
				c.setHook("migrate", "pre-install", 0, "m")
				if kind == "Pod" {
					p := &corev1.Pod{ObjectMeta: metaOf("migrate"), Spec: c.taskSpec("m").Template.Spec}
					p.Annotations["helm.sh/hook"], p.Annotations[pod.OriginAnnotation] = "pre-install", pod.Origin(c.web)
					c.remove("migrate")
					c.set.Pods = []*corev1.Pod{p}
				}
				c.applyFor(10 * time.Second)
				require.NoError(c, c.a.Drain(c.Context()))
				c.advance(time.Minute)
				require.NoError(c, c.a.Undrain(c.Context()))
				for _, disturb := range []func(){func() {}, c.restart, c.powerCycle} {
					disturb()
					c.applyFor(5 * time.Minute)
					require.Empty(c, c.running())
					require.Equal(c, apps.ReasonInterrupted, c.rollout("migrate").Reason)
					require.Equal(c, apps.ReasonHookFailed, c.rollout("web").Reason)
				}
				require.Equal(c, "ReleaseFailed shop/job/migrate", c.problems())
				for _, text := range []string{c.rollout("migrate").Message, c.rollout("web").Message, c.failedRelease().Cause + c.failedRelease().Remedy} {
					require.Regexp(c, "a drain or a shutdown.*how much of its work is done.*nodelet restart shop/job/migrate", strings.ToLower(text))
					require.NotRegexp(c, "correct the release|post-install", text, "the release is not at fault")
				}
				_, err := c.a.RestartWorkload(c.Context(), "Job", "shop", "migrate")
				require.NoError(c, err)
				c.advance(30 * time.Second)
				require.Equal(c, []string{"migrate-1 main"}, c.running())
				c.advance(time.Minute)
				require.Contains(c, c.running(), "web-0 main")
			})
		})
	}
}

func TestReleaseWaitsForDrainedHookWithRetries(t *testing.T) {
	withChart(t, func(c chartFixture) {
		job := &batchv1.Job{ObjectMeta: metaOf("migrate"), Spec: c.taskSpec("m")}
		job.Annotations["helm.sh/hook"], job.Spec.BackoffLimit = "pre-install", new(int32(1))
		c.put(job)
		c.applyFor(10 * time.Second)
		require.NoError(c, c.a.Drain(c.Context()))
		c.advance(time.Minute)
		require.NoError(c, c.a.Undrain(c.Context()))
		c.advance(30 * time.Second)
		require.Equal(c, []string{"migrate-1 main"}, c.running())
		c.advance(time.Minute)
		require.Contains(c, c.running(), "web-0 main")
	})
}
