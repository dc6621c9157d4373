package problems

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	podutil "k8s.io/kubernetes/pkg/api/v1/pod"
	"k8s.io/utils/ptr"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/controller"
	"nodelet.dev/nodelet/internal/controller/workload"
	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/diagnosis"
	"nodelet.dev/nodelet/internal/podsync/status"
)

// A container has a problem if it is killed for lack of memory memoryKillsMax times within memoryWindow. The problem lasts until
// a whole memoryWindow has passed without a kill. Otherwise the problem would come and go between the kills of a slow leak.
const (
	memoryKillsMax = 3
	memoryWindow   = time.Hour
)

// subject is a workload, a bare Pod or a SidecarSet, with its pods.
type subject struct {
	*inventory
	name string
	pods []*corev1.Pod
	// ready and desired count the pods.
	ready, desired int
	// release is the number of the release that has brought the subject's current version, or 0.
	release int
	// isStarting means that the subject is in a step of a healthy start or update. See [Finding.IsOrdinary].
	isStarting bool
	// workload is nil for a bare Pod or a SidecarSet.
	workload *workload.Progress
}

// restartCommand returns a command that restarts the containers. nodelet restart refuses some workloads, such as Jobs.
func (s *subject) restartCommand() string {
	if s.workload != nil && workload.CannotRestart(s.workload.Object) != "" {
		return s.stopAndStartCommand()
	}
	return "nodelet restart " + s.name
}

func (s *subject) stopAndStartCommand() string {
	return "nodelet stop " + s.name + " && nodelet start " + s.name
}

// measure returns whether the subject serves. Only the description of a problem needs that, so a healthy node's Services are not read.
func (s *subject) measure() readiness {
	if s.workload != nil {
		return s.readinessOfWorkload(s.workload)
	}
	return s.readinessOf(s.pods, s.desired)
}

func (f *findings) addWorkloads(in *inventory) {
	for _, p := range in.barePods {
		f.addBarePod(in, p)
	}
	for i := range in.Workloads {
		if w := &in.Workloads[i]; !isIdle(w) {
			f.addWorkload(in, w)
		}
	}
	for _, set := range in.SidecarSets {
		f.addSidecarSet(in, set)
	}
}

func (f *findings) addBarePod(in *inventory, p *corev1.Pod) {
	progress, isDeclared := in.BarePods[pod.ScopedKey(p)]
	if !isDeclared || progress.Stopped {
		return
	}
	s := subject{inventory: in, name: objects.RefOf(p).String(), pods: []*corev1.Pod{p}, release: in.releaseAt(progress.Origin, in.Now).Number}
	s.ready, s.desired = countReady(s.pods, 1), 1
	if s.ready == 0 && p.Status.Phase != corev1.PodSucceeded && !progress.Outdated {
		s.isStarting = p.Status.Phase == corev1.PodPending
		f.addUnavailable(s, false)
	}
	if progress.Outdated {
		const what = "a new pod, because it has ended with the previous image"
		ended := subject{inventory: in, name: s.name, release: s.release} // no pod is expected to serve, so nothing is down
		f.addStalledRelease(ended, obstacle{what: what, remedy: "delete and apply it again"})
	}
	f.addStalledRelease(s, s.blockedPods(false)...)
	f.addOutdated(s)
	f.addPodFaults(s)
	f.addMissingObjects(s, p, podsThatStartAgain(s.pods))
}

// addPodFaults adds the conditions that any pod can have, even while it is ready.
func (f *findings) addPodFaults(s subject) {
	f.addMemoryKills(s)
	f.addRuleFaults(s)
	f.addVolumeFaults(s)
	f.addRefusedPulls(s)
}

func (f *findings) addWorkload(in *inventory, w *workload.Progress) {
	st, releaseState := &w.Status, &w.State.Rollout.ReleaseState
	s := subject{inventory: in, workload: w, name: w.Key.String(), pods: in.podsOf[w.Key], release: in.releaseOf(w).Number}
	s.ready, s.desired = countReady(s.pods, w.Status.Replicas), w.Status.Replicas
	switch failed := in.failureOf(w); {
	case failed != nil:
		f.addFailedRelease(failed)
	case st.Reason == apps.ReasonWaitingForHook:
		f.addStalledRelease(s, s.awaitedHook(w))
	case releaseState.Failure != nil: // the pods run the good revision, because the desired revision cannot start yet
		f.addStalledRelease(s, obstacle{what: describeWait("", releaseState.Failure.Awaited), detail: st.Message})
	}
	f.addPodFaults(s)
	f.addMissingObjects(s, w.Object, futurePods(w, s.pods))
	if apps.RunsToCompletion(w.Key.Kind) {
		f.addJob(s, w)
		return
	}
	isUpdating := st.Updated < st.Replicas || st.Reason == apps.ReasonUpdating
	f.addStalledRelease(s, s.evictedPod(w))
	f.addStalledRelease(s, s.blockedPods(isUpdating && st.Failure == nil)...)
	if st.Reason == apps.ReasonAvailable {
		f.addOutdated(s)
	}
	// Two cases of missing pods are expected. An update takes down some pods by design, and a first install has no pods while it
	// waits for a hook.
	if lacksPods := s.ready == 0 || s.ready+stoppedPods(w) < s.desired && st.Reason != apps.ReasonUpdating; lacksPods && len(s.pods) > 0 {
		// A problem with a higher release number causes a new message. If there is a good revision, the problem ReleaseFailed
		// already reports each release that fails. A first install never gets that problem, so it keeps its number here.
		if len(releaseState.Good) > 0 {
			s.release = 0
		}
		s.isStarting = !w.State.Rollout.Complete && st.Failure == nil
		f.addUnavailable(s, releaseState.IsRetrying())
	} else if w.IsStalled {
		f.addStalledRelease(s, in.unavailablePod(s.pods, st.Message))
	}
}

func (f *findings) addSidecarSet(in *inventory, set controller.SidecarSetView) {
	if failed := in.failureOfSidecarSet(set); failed != nil {
		f.addFailedRelease(failed)
	} else {
		f.addStalledRelease(subject{inventory: in, name: objects.RefOf(set.Set).String()}, in.obstacleOfSet(set))
	}
}

func (f *findings) addUnavailable(s subject, isRetrying bool) {
	p := s.pods[max(0, slices.IndexFunc(s.pods, func(p *corev1.Pod) bool { return !podutil.IsPodReady(p) }))]
	if s.Downloading && p.Status.Phase == corev1.PodPending {
		return // the pod may only be waiting for its image
	}
	grace := max(unavailableGrace, startupBudget(p))
	if s.ready > 0 && p.Status.StartTime != nil && s.Now.Sub(p.Status.StartTime.Time) < grace {
		grace = onlyIfListed // the pods start one after the other, and each pod gets the whole time
	}
	row, faults := diagnosis.RowOf(p), diagnosis.FaultsOf(p)
	exited, found := faults.First(diagnosis.Exited)
	if found && exited.Exit.Reason == "Error" && exited.ExitMessage()+exited.StoppedFor == "" {
		row.Why = "" // it would only repeat the exit code
	}
	remedy := "see nodelet status " + s.name + " and nodelet logs " + s.name
	if row.Status == pod.ReasonFailedMount {
		remedy = "provide the disk, device, object or mount that nodelet status " + s.name + " names"
	}
	secrets, secretsCause := s.editedSecretsOfUnready(p), ""
	if len(secrets) > 0 {
		secretsCause = "it has not worked since it started with the edited " + listChanges(secrets)
		remedy = printable.Sentence(adviceOnSecrets(secrets), remedy)
	}
	state := fmt.Sprintf("pod %s is %s", p.Name, row.Status)
	isOrdinary, measured := s.isStarting && !slices.ContainsFunc(s.pods, hasSetback), s.measure()
	*f = append(*f, Finding{
		Grace: grace, IsTransient: isRetrying, IsOrdinary: isOrdinary,
		Kind: apps.ProblemUnavailable, Object: s.name, Down: measured.isDown(), Release: s.release,
		Cause:  printable.Sentence(measured.describe(applicationIsServing), state, faults.Summary(p), secretsCause),
		Remedy: remedy, Detail: row.Why,
	})
}

// startupBudget returns the longest time that a startup probe allows for its container to start, among the containers of a pod
// that have not passed their startup probe yet. The same time also applies while the init containers before such a container run.
func startupBudget(p *corev1.Pod) (longest time.Duration) {
	statuses := slices.Concat(p.Status.InitContainerStatuses, p.Status.ContainerStatuses)
	for c := range pod.Containers(&p.Spec) {
		st, _ := podutil.GetContainerStatus(statuses, c.Name)
		if probe := c.StartupProbe; probe != nil && (st.State.Running != nil || isInitializing(p)) && !ptr.Deref(st.Started, false) {
			seconds := int64(probe.InitialDelaySeconds) + int64(probe.PeriodSeconds)*int64(probe.FailureThreshold)
			longest = max(longest, time.Duration(min(seconds, math.MaxInt32))*time.Second)
		}
	}
	return longest
}

func (f *findings) addOutdated(s subject) {
	for _, p := range s.pods {
		if names := s.Outdated[p.UID]; len(names) > 0 {
			f.add(outdatedGrace, agentapi.Problem{
				Kind: apps.ProblemOutdatedValues, Object: s.name,
				Cause:  "a ConfigMap or Secret was edited, but the old variables or subPath files stay in container " + strings.Join(names, ", "),
				Remedy: "run " + s.restartCommand() + "; the annotation " + pod.RestartOnChangeAnnotation + " does that by itself",
			})
		}
	}
}

func (f *findings) addMemoryKills(s subject) {
	var leaking, recent []agentapi.Problem
	for _, p := range s.pods {
		if len(s.MemoryKills[p.UID]) == 0 { // sorting even no names allocates
			continue
		}
		for _, name := range slices.Sorted(maps.Keys(s.MemoryKills[p.UID])) {
			kills := slices.DeleteFunc(slices.Clone(s.MemoryKills[p.UID][name]), func(age time.Duration) bool { return age > memoryWindow })
			if len(kills) == 0 || status.Terminal(p.Status.Phase) {
				continue
			}
			problem := agentapi.Problem{
				Kind: apps.ProblemOutOfMemory, Object: s.name, Detail: diagnosis.OutOfMemoryMessage(p, name),
				Cause:  fmt.Sprintf("container %s of pod %s was killed for memory %d times within an hour", name, p.Name, memoryKillsMax),
				Remedy: "look for a memory leak, or raise the container's memory limit; see nodelet top",
			}
			if len(kills) >= memoryKillsMax {
				leaking = append(leaking, problem)
			} else {
				recent = append(recent, problem)
			}
		}
	}
	switch {
	case len(leaking) > 0:
		f.add(0, leaking[0])
	case len(recent) > 0:
		f.add(onlyIfListed, recent[0])
	}
}
