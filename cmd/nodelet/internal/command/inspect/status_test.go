package inspect

import (
	"bytes"
	"flag"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/diagnosis"
	"nodelet.dev/nodelet/internal/test/clitest"
)

var rewrite = flag.Bool("rewrite", false, "rewrite the golden files under testdata")

// TestPrintStatus compares the status output with golden files.
func TestPrintStatus(t *testing.T) {
	now := time.Date(2026, 4, 1, 12, 0, 0, 0, time.UTC)
	healthy := agentapi.Status{
		Version: "v1.2.3", Node: "edge", Started: now.Add(-26 * time.Hour),
		Runtime: agentapi.RuntimeState{Endpoint: "unix:///run/containerd/containerd.sock", Name: "containerd", Version: "v2.4.2", Events: "cri"},
		Sources: []agentapi.SourceState{{Name: "file", Origin: "/etc/nodelet/manifests", Synced: true, Pods: 4}},
	}
	waiting := agentapi.Status{
		Version: "v1.2.3", Node: "edge", Started: now.Add(-3 * time.Second),
		Runtime: agentapi.RuntimeState{Endpoint: "unix:///run/containerd/containerd.sock", Problem: "cannot call the container runtime: it is not connected"},
		Sources: []agentapi.SourceState{
			{Name: "file", Origin: "/etc/nodelet/manifests", Synced: true, Problems: []string{"/etc/nodelet/manifests/web.yaml: spec.containers[0].image: Required value; the last good version stays in force"}},
			{Name: "http", Origin: "https://fleet.example/pods", Problems: []string{"cannot fetch https://fleet.example/pods: connection refused"}},
		},
	}
	healthy.Cgroups = agentapi.CgroupState{Root: "/nodelet", Version: 2, Driver: "systemd"}
	waiting.Cgroups = agentapi.CgroupState{Root: "/nodelet", Version: 1}
	noNetwork := healthy
	noNetwork.Cgroups.Problem = "cannot create the pod cgroups under /nodelet: read-only file system"
	noNetwork.Runtime.Problem = "network not ready: cni plugin not initialized"
	for _, c := range []struct {
		name string
		st   agentapi.Status
		pods []corev1.Pod
	}{
		{"well", healthy, statusPods(now)},
		{"waiting", waiting, nil},
		{"no-network", noNetwork, statusPods(now)[:1]},
		{"workloads", withWorkloads(healthy, now), append(workloadPods(now), statusPods(now)[0])},
	} {
		t.Run(c.name, func(t *testing.T) {
			var got bytes.Buffer
			require.NoError(t, printStatus(&got, c.st, c.pods, podTable{now: now}))
			compareGolden(t, "status-"+c.name, got.String())
		})
	}
}

// statusPods returns pods in typical healthy and failing states.
func statusPods(now time.Time) []corev1.Pod {
	newPod := func(name string, age time.Duration, st corev1.PodStatus) corev1.Pod {
		return corev1.Pod{
			Namespace: "shop", Name: name, CreationTimestamp: metav1.NewTime(now.Add(-age)),
			Spec:   corev1.PodSpec{Containers: []corev1.Container{{Name: "main"}}},
			Status: st,
		}
	}
	running := corev1.ContainerState{Running: &corev1.ContainerStateRunning{}}
	web := newPod("web", 26*time.Hour, corev1.PodStatus{Phase: corev1.PodRunning, ContainerStatuses: []corev1.ContainerStatus{
		{Name: "main", Ready: true, RestartCount: 2, State: running},
	}})
	crash := newPod("crash", 5*time.Minute, corev1.PodStatus{Phase: corev1.PodRunning, ContainerStatuses: []corev1.ContainerStatus{
		{Name: "main", RestartCount: 5, State: corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{
			Reason: "CrashLoopBackOff", Message: "back-off 2m40s restarting failed container=main pod=crash_shop(u); restarts at 2026-04-01T12:00:25Z",
		}}, LastTerminationState: corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{ExitCode: 1}}},
	}})
	backoff := pod.Wait{Reason: "CrashLoopBackOff", Until: pod.Timestamp{Wall: now.Add(25 * time.Second)}}
	diagnosis.Set(&crash, map[string]diagnosis.Diagnosis{"main": {Wait: backoff}})
	job := newPod("job", time.Hour, corev1.PodStatus{Phase: corev1.PodSucceeded, ContainerStatuses: []corev1.ContainerStatus{
		{Name: "main", State: corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{Reason: "Completed"}}},
	}})
	terminating := newPod("leaving", time.Minute, corev1.PodStatus{Phase: corev1.PodRunning, ContainerStatuses: []corev1.ContainerStatus{
		{Name: "main", Ready: true, State: running},
	}})
	terminating.DeletionTimestamp = &metav1.Time{Time: now}
	waiting := newPod("waiting", 0, corev1.PodStatus{
		Phase: corev1.PodPending, Reason: "RuntimeNotReady", Message: "the container runtime has not listed its pods yet",
	})
	waiting.CreationTimestamp = metav1.Time{}
	return []corev1.Pod{web, crash, job, terminating, waiting}
}

// withWorkloads adds one workload of each kind to st.
func withWorkloads(st agentapi.Status, now time.Time) agentapi.Status {
	newWorkload := func(kind, name string, s apps.Status) agentapi.WorkloadState {
		return agentapi.WorkloadState{Kind: kind, Namespace: "shop", Name: name, Source: "file", Origin: "/etc/nodelet/manifests/shop.yaml", Status: s}
	}
	st.Workloads = []agentapi.WorkloadState{
		newWorkload("CronJob", "backup", apps.Status{Reason: apps.ReasonScheduled, Succeeded: 1, LastScheduleTime: now.Add(-9 * time.Hour), NextScheduleTime: now.Add(15 * time.Hour)}),
		newWorkload("Deployment", "front", apps.Status{Replicas: 2, Updated: 1, Ready: 1, Available: 1, Reason: apps.ReasonUpdating, Message: "1 of 2 pods updated; waiting for front-1"}),
		newWorkload("Job", "fill", apps.Status{Succeeded: 1, Completions: 1, Reason: "Completed", Message: "Job completed"}),
	}
	st.Workloads[1].Images = []string{"front:2"}
	return st
}

func workloadPods(now time.Time) []corev1.Pod {
	pods := statusPods(now)[:3]
	for i, owner := range []string{"Deployment/front", "Deployment/front", "Job/fill"} {
		pods[i].Name = []string{"front-0", "front-1", "fill-0"}[i]
		metav1.SetMetaDataAnnotation(&pods[i].ObjectMeta, apps.Annotation, owner)
		pods[i].Spec.Containers[0].Image = []string{"front:1", "front:2", "registry.example.com/team/fill:1.2.3"}[i]
	}
	return pods
}

// TestPrintWorkload compares the details of each workload with golden files.
func TestPrintWorkload(t *testing.T) {
	now := time.Date(2026, 4, 1, 12, 0, 0, 0, time.UTC)
	all := withWorkloads(agentapi.Status{}, now).Workloads
	for i, pods := range [][]corev1.Pod{nil, workloadPods(now)[:2], workloadPods(now)[2:]} {
		t.Run(all[i].Name, func(t *testing.T) {
			var got bytes.Buffer
			require.NoError(t, printWorkload(&got, &all[i], nil, pods, podTable{now: now}))
			compareGolden(t, "workload-"+all[i].Name, got.String())
		})
	}
}

// compareGolden checks output against a golden file.
func compareGolden(t *testing.T, name, got string) {
	t.Helper()
	path := filepath.Join("testdata", name+".txt")
	if *rewrite {
		require.NoError(t, os.WriteFile(path, []byte(got), 0o600))
	}
	want, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, string(want), got)
}

func TestLongReasonsAreNotTruncated(t *testing.T) {
	now := time.Now()
	reason, escaped := "a\nb\t"+strings.Repeat("é", 500), `a\nb\t`+strings.Repeat("é", 500)
	pods := statusPods(now)[:1]
	pods[0].Status.Message = reason
	workloads := withWorkloads(agentapi.Status{}, now).Workloads[1:2]
	workloads[0].Status.Message = reason
	set := agentapi.SidecarSetState{Name: "mesh", Pods: []agentapi.SidecarPodState{{Name: "web", Error: reason}}}
	for name, write := range map[string]func(io.Writer) error{
		"pod":        func(w io.Writer) error { return podTable{now: now}.print(w, nil, pods) },
		"workload":   func(w io.Writer) error { return podTable{now: now}.print(w, workloads, nil) },
		"sidecarset": func(w io.Writer) error { return printSidecarSet(w, set, now) },
	} {
		t.Run(name, func(t *testing.T) {
			for _, reported := range []uint16{0, 100} {
				require.Regexp(t, `(WHY|ERROR)\n.*\S\n    `+regexp.QuoteMeta(escaped)+`\n$`, clitest.OnTerminal(t, reported, write))
			}
			var piped bytes.Buffer
			require.NoError(t, write(&piped))
			require.Contains(t, piped.String(), escaped)
			require.Equal(t, piped.String(), clitest.OnTerminal(t, 1000, write))
		})
	}
	require.Contains(t, clitest.OnTerminal(t, 80, func(w io.Writer) error { return printPod(w, &pods[0], nil, now) }), escaped)
	require.Contains(t, clitest.OnTerminal(t, 80, func(w io.Writer) error { return printWorkload(w, &workloads[0], nil, nil, podTable{now: now}) }), escaped)
}

func TestFailedRevisionIsShownWithItsLog(t *testing.T) {
	failure := &apps.RevisionFailure{Container: "main", Log: []string{"\x1b[2Jpanic"}}
	message := strings.Repeat("long ", 100) + "retry"
	web := agentapi.WorkloadState{Kind: "Deployment", Name: "web", Status: apps.Status{Reason: "RolledBack", Message: message, Failure: failure}}
	mesh := agentapi.SidecarSetState{Rollout: agentapi.Rollout{
		Kind: "SidecarSet", Name: "mesh", Phase: apps.RolloutFailed, Reason: "RolledBack", Message: message, Failure: failure,
	}}
	var out strings.Builder
	check := func(err error, prefix string) {
		t.Helper()
		require.NoError(t, err)
		require.Contains(t, out.String(), prefix+message+"\n")
		require.Contains(t, out.String(), "\nLast log lines of container main:\n  \\x1b[2Jpanic\n")
		out.Reset()
	}
	check(printStatus(&out, agentapi.Status{Workloads: []agentapi.WorkloadState{web}}, nil, podTable{}), "\ndeployment/web failed: RolledBack: ")
	check(printStatus(&out, agentapi.Status{FailedSidecarSets: []agentapi.Rollout{mesh.Rollout}}, nil, podTable{}), "\nsidecarset/mesh failed: RolledBack: ")
	check(printSidecarSets(&out, []agentapi.SidecarSetState{mesh}, time.Now()), "\nsidecarset/mesh failed: RolledBack: ")
	err := printWorkload(&out, &web, nil, nil, podTable{})
	require.Contains(t, out.String(), "run: nodelet logs deployment/web --history\n")
	check(err, "why      ")
	check(printSidecarSet(&out, mesh, time.Now()), "RolledBack: ")
}

func TestStatusPrintsEachFailureOnce(t *testing.T) {
	failure := &apps.RevisionFailure{}
	st := agentapi.Status{
		Workloads: []agentapi.WorkloadState{
			{Kind: "Deployment", Namespace: "shop", Name: "web", Status: apps.Status{Message: "web broke", Failure: failure}},
			{Kind: "Deployment", Name: "api", Status: apps.Status{Reason: apps.ReasonHookFailed, Message: "hook broke"}},
			{Kind: "Job", Name: "migrate", Status: apps.Status{Message: "hook broke"}},
		},
		FailedSidecarSets: []agentapi.Rollout{{Kind: "SidecarSet", Name: "mesh", Message: "mesh broke", Failure: failure}},
	}
	for name, problems := range map[string][]agentapi.Problem{
		"ignored":    nil,
		"other kind": {{Kind: apps.ProblemOutOfMemory, Object: "shop/deployment/web"}},
		"listed": {
			{Kind: apps.ProblemReleaseFailed, Object: "shop/deployment/web", Cause: "web broke"},
			{Kind: apps.ProblemReleaseFailed, Object: "job/migrate", Cause: "hook broke"},
			{Kind: apps.ProblemReleaseFailed, Object: "sidecarset/mesh", Cause: "mesh broke"},
		},
	} {
		var out strings.Builder
		st.ActiveProblems = problems
		require.NoError(t, printStatus(&out, st, nil, podTable{}))
		for _, cause := range []string{"web broke", "hook broke", "mesh broke"} {
			require.Equal(t, 1, strings.Count(out.String(), cause), "%s: %s in\n%s", name, cause, &out)
		}
	}
}

func TestFailedWorkloadIsExplainedOnceAndFitsTheTerminal(t *testing.T) {
	for _, c := range []struct {
		reason, state string
		onlySurgePod  bool
	}{{"RolledBack", "NoRollback", true}, {"RolledBack", "Restored", false}, {"ProgressDeadlineExceeded", "NoRollback", false}} {
		web := agentapi.WorkloadState{Kind: "Deployment", Name: "web", Status: apps.Status{
			Reason: c.reason, Message: strings.Repeat("long ", 80) + "retry", Failure: &apps.RevisionFailure{},
			Rollback: apps.RollbackStatus{State: c.state, Next: "retry"},
		}}
		got := clitest.OnTerminal(t, 80, func(w io.Writer) error { return printWorkload(w, &web, nil, nil, podTable{}) })
		require.Equal(t, !c.onlySurgePod, strings.Contains(got, "\nstate    "+c.state+"\n"), got)
		require.Equal(t, 1, strings.Count(got, "retry"), got)
		require.Equal(t, c.onlySurgePod, strings.Contains(got, "\nstate    failed in its surge pod\n"), got)
		require.NotRegexp(t, ".{81}", got)
	}
}

func TestWideStatusKeepsTheTagOnANarrowTerminal(t *testing.T) {
	now := time.Now()
	pods := workloadPods(now)[2:]
	pods[0].Name += strings.Repeat("-long", 6)
	got := clitest.OnTerminal(t, 100, func(w io.Writer) error { return podTable{now: now, wide: true, width: 100}.print(w, nil, pods) })
	require.Contains(t, got, "…/team/fill:1.2.3")
	for line := range strings.Lines(got) {
		require.LessOrEqual(t, utf8.RuneCountInString(strings.TrimSpace(line)), 100)
	}
}

func TestListsWrapOnlyOnATerminal(t *testing.T) {
	now := time.Now()
	warning := func(text string) []corev1.Event {
		return []corev1.Event{{Type: "Warning", Reason: "Unhealthy", Message: text}}
	}
	for name, write := range map[string]func(w io.Writer, text string) error{
		"events": func(w io.Writer, text string) error { return printEvents(w, warning(text), true, false, now) },
		"watch":  func(w io.Writer, text string) error { return printEvents(w, warning(text), false, true, now) },
		"pod": func(w io.Writer, text string) error {
			p := statusPods(now)[0]
			p.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodReady, Message: text}}
			return printPod(w, &p, nil, now)
		},
		"status": func(w io.Writer, text string) error {
			return printStatus(w, agentapi.Status{
				Started: now, ConfigProblem: text, Warnings: []string{text}, Runtime: agentapi.RuntimeState{Problem: text},
				Sources: []agentapi.SourceState{{Problems: []string{text}, Notes: []string{text}}},
			}, nil, podTable{now: now})
		},
		"services": func(w io.Writer, text string) error {
			return printServices(w, agentapi.ServiceList{Items: []agentapi.ServiceState{{Message: text}}})
		},
	} {
		t.Run(name, func(t *testing.T) { clitest.RequireWrapsOnlyOnTerminal(t, write) })
	}
}

func TestStatusCountsWarningsAboutManifestsOnATerminal(t *testing.T) {
	status := agentapi.Status{
		Warnings: []string{"the state was lost"},
		Sources:  []agentapi.SourceState{{Warnings: []string{"first", "second"}}, {Warnings: []string{"third"}}},
	}
	const own, listed = "warning  the state was lost\n", "warning  first\nwarning  second\nwarning  third\n\n"
	for _, c := range []struct {
		table podTable
		want  string
	}{
		{podTable{width: 80}, own + "warning  3 warnings about manifests; see nodelet status -o wide\n\n"},
		{podTable{width: 80, wide: true}, own + listed},
		{podTable{}, own + listed},
	} {
		var out strings.Builder
		require.NoError(t, printStatus(&out, status, nil, c.table))
		require.Contains(t, out.String(), c.want)
	}
}
