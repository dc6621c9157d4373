package introspection

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	podutil "k8s.io/kubernetes/pkg/api/v1/pod"

	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/node/logs/logfile"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync"
	"nodelet.dev/nodelet/internal/podsync/diagnosis"
	"nodelet.dev/nodelet/internal/podsync/status"
)

const (
	// recentExitAge is how long the reason of a pod that runs again names its last failure.
	recentExitAge = time.Hour
	// The last line of a log that is not empty is searched within these limits.
	tailLines, tailBytes, maxLineRunes = 5, 4096, 200
	// logWait is how long one request waits for all the logs that it quotes, and runtimeWait for the runtime.
	logWait, runtimeWait = 2 * time.Second, 500 * time.Millisecond
)

// DiagnosedPods is Pods for clients that may also read logs.
func (v *View) DiagnosedPods(ctx context.Context) *corev1.PodList {
	v.WaitForSync(ctx)
	return v.podsWithLogs(ctx, v.Snapshot())
}

// podsWithLogs is podsWithoutLogs with the facts that need a file or the runtime. It omits the logs if they do not answer.
func (v *View) podsWithLogs(ctx context.Context, s *Snapshot) *corev1.PodList {
	deadline := time.Now().Add(logWait)
	runtimeProblem := sync.OnceValue(func() string { return v.runtimeProblem(ctx) })
	list, reports := v.podsWithReports(s)
	for i, report := range reports {
		p := &list.Items[i]
		lastLine := func(path string) string { return v.lastLine(path, deadline) }
		ofPod := diagnosis.Diagnosis{UpdateCause: s.Pods.UpdateCause(p.UID), FullVolume: v.Volumes.FullMemoryVolume(p)}
		v.addDiagnoses(p, report, ofPod, lastLine)
		if !podutil.IsPodReady(p) && !status.Terminal(p.Status.Phase) && p.Status.Message == "" {
			p.Status.Message = runtimeProblem()
		}
	}
	return list
}

// podsWithoutLogs returns the pods with what [diagnosis.FaultsOf] needs beyond their status. It reads only memory.
func (v *View) podsWithoutLogs(s *Snapshot) []corev1.Pod {
	list, reports := v.podsWithReports(s)
	pods := list.Items
	for i, report := range reports {
		v.addDiagnoses(&pods[i], report, diagnosis.Diagnosis{UpdateCause: s.Pods.UpdateCause(report.Pod.UID)}, func(string) string { return "" })
	}
	return pods
}

// addDiagnoses adds the diagnoses of its containers to a pod, and ofPod for the pod as a whole. lastLine reads a log.
func (v *View) addDiagnoses(p *corev1.Pod, report *podsync.Report, ofPod diagnosis.Diagnosis, lastLine func(path string) string) {
	waits := diagnosis.WaitsBehind(&p.Status, report.Waits)
	ofPod.Wait = waits[""]
	var diagnoses map[string]diagnosis.Diagnosis // most pods have none
	add := func(name string, d diagnosis.Diagnosis) {
		if d == (diagnosis.Diagnosis{}) {
			return
		}
		if diagnoses == nil {
			diagnoses = map[string]diagnosis.Diagnosis{}
		}
		diagnoses[name] = d
	}
	add("", ofPod)
	for _, s := range pod.Statuses(p) {
		diagnosis, logPath := v.diagnose(report, s.Name)
		diagnosis.Wait = waits[s.Name]
		if logPath != "" {
			diagnosis.LastLine = lastLine(logPath)
		}
		add(s.Name, diagnosis)
	}
	diagnosis.Set(p, diagnoses)
}

// runtimeProblem returns a message if the runtime refuses calls, which is then why no pod gets any further. Calls that hang are
// reported for each pod.
func (v *View) runtimeProblem(ctx context.Context) string {
	ctx, cancel := context.WithTimeout(ctx, runtimeWait)
	defer cancel()
	if _, err := v.Runtime.Status(ctx); pod.ClassOf(err) != pod.ClassUnavailable || ctx.Err() != nil {
		return ""
	}
	return "the container runtime is unreachable; run systemctl start containerd (" + v.Endpoint + ")"
}

// diagnose returns the diagnosis of a container without its LastLine, and the log to take that from, if any.
func (v *View) diagnose(r *podsync.Report, name string) (out diagnosis.Diagnosis, logPath string) {
	out = v.Activity.Diagnose(r.Pod.UID, name)
	latest, _ := r.Observed.Latest(name)
	if latest.Kind == pod.KindInit && latest.State == pod.StateRunning {
		return out, latest.LogPath
	}
	exit := r.Record.Container(name).Exit
	out.IsSuperseded = exit != nil && latest.State != pod.StateRunning && isSuperseded(r.Pod, name, exit)
	if exit == nil || !hasFailed(r.Pod, name, exit) {
		return out, ""
	}
	if previous := r.Record.Container(name).Previous; previous != nil && latest.State != pod.StateRunning {
		out.KeepsCrashing = exit.Attempt >= 2 && previous.Hash == exit.Hash && hasFailed(r.Pod, name, previous)
	}
	out.FailedLately = exit.At.Age(v.Now()) < recentExitAge
	if exit.Unhealthy { // the details do not outlast the agent
		out.StoppedFor = cmp.Or(out.StoppedFor, "a liveness probe, a startup probe or the postStart hook failed")
		return out, ""
	}
	if exited, exists := r.Observed.ByID(exit.ContainerID); exists && (out.FailedLately || latest.State != pod.StateRunning) {
		logPath = exited.LogPath
	}
	return out, logPath
}

func isSuperseded(p *corev1.Pod, name string, exit *pod.Exit) bool {
	spec, _ := pod.Find(&p.Spec, name)
	hasOtherSpec := spec != nil && exit.Hash != "" && !pod.SameHash(exit.Hash, pod.ContainerSpecHash(p, spec))
	return hasOtherSpec || exit.Replaced
}

// hasFailed is false for an instance that nodelet has stopped for another reason, that a reboot has ended, or that has done its work.
func hasFailed(p *corev1.Pod, name string, exit *pod.Exit) bool {
	completed := exit.ExitCode == 0 && (pod.KindOf(&p.Spec, name) == pod.KindInit || p.Spec.RestartPolicy != corev1.RestartPolicyAlways)
	return exit.Unhealthy || exit.Reason == pod.ReasonStartError || !exit.HasExternalCause() && !completed
}

func (v *View) lastLine(path string, deadline time.Time) string {
	v.logsMu.Lock()
	defer v.logsMu.Unlock()
	text, _ := host.RunIn(&v.logsLane, time.Until(deadline), func() string {
		text, _ := logfile.Last(path, tailLines, tailBytes) // a container that never started has no log
		return strings.TrimSpace(text)
	})
	return fmt.Sprintf("%.*s", maxLineRunes, text[strings.LastIndexByte(text, '\n')+1:])
}
