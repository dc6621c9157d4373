package plan

import (
	"slices"

	"k8s.io/apimachinery/pkg/util/sets"

	"nodelet.dev/nodelet/internal/pod"
)

// recordObservation merges the runtime status into the record, so that it outlives the runtime's own state.
func recordObservation(in Input) pod.Record {
	rec := in.Record.Clone()
	if pod.FromManifest(in.Pod) {
		endBackoffsOfEarlierBoots(&rec, in.Now)
	}
	rec = rebaseTimestamps(rec, in.Limits, in.Now)
	recordSandboxes(&rec, in)
	for _, name := range knownContainerNames(in) {
		rec.SetContainer(name, recordContainer(rec.Container(name), name, in))
	}
	return rec
}

func recordSandboxes(rec *pod.Record, in Input) {
	started := in.Now
	for _, s := range in.Observed.Sandboxes {
		rec.Sandbox.Attempts = max(rec.Sandbox.Attempts, s.Attempt+1)
		if at := pod.FromWallTime(s.CreatedAt, in.Now); at.Before(started) {
			started = at
		}
	}
	if rec.Started.IsZero() {
		rec.Started = started
	}
	if at := activeSince(rec).AdjustedForClockSteps(in.Now); in.Pod.Spec.ActiveDeadlineSeconds != nil && at.Wall.After(rec.Started.Wall) {
		rec.CorrectedStart = at
	}
	newest, _ := in.Observed.Newest()
	if !newest.Ready {
		return
	}
	rec.Sandbox.Failure = nil
	if len(newest.IPs) > 0 {
		rec.Sandbox.IPs = newest.IPs
	}
	// Only a normal container that has run in this sandbox proves initialization. A created one does not, because a
	// request from before a restart of all containers may complete late.
	if slices.ContainsFunc(in.Observed.Containers, func(c pod.Container) bool {
		return c.SandboxID == newest.ID && c.State != pod.StateCreated && pod.KindOf(&in.Pod.Spec, c.Name) == pod.KindNormal
	}) {
		rec.Initialized = pod.Initialization{SandboxID: newest.ID, BootID: in.Now.BootID}
	}
}

// knownContainerNames returns the sorted names of the containers in the record or the runtime.
func knownContainerNames(in Input) []string {
	names := sets.KeySet(in.Record.Containers)
	for _, c := range in.Observed.Containers {
		names.Insert(c.Name)
	}
	return sets.List(names)
}

func recordContainer(cr pod.ContainerRecord, name string, in Input) pod.ContainerRecord {
	newest, found := in.Observed.Latest(name)
	if found {
		cr.Attempts = max(cr.Attempts, newest.Attempt+1)
		cr.Retry = false // the attempt number is in use until that instance is removed
		switch newest.State {
		case pod.StateRunning:
			cr = recordRunning(cr, newest)
		case pod.StateExited:
			if !startInterrupted(cr, newest) {
				cr = recordExit(cr, exitOf(newest, in.Now))
			}
		case pod.StateCreated:
			// The instance may have been created before the exit of its predecessor was stored.
			if previous := lastStarted(in.Observed, name); previous.State == pod.StateExited && !startInterrupted(cr, previous) {
				cr = recordExit(cr, exitOf(previous, in.Now))
			}
		case pod.StateUnknown:
		}
	}
	if cr.Running != "" {
		if _, found := in.Observed.ByID(cr.Running); !found {
			cr = recordExit(cr, unknownExit(cr, in.Now))
		}
	}
	return cr
}

// lastStarted returns the newest instance of a container that is past the created state.
func lastStarted(o pod.Observation, name string) pod.Container {
	for _, c := range o.Containers {
		if c.Name == name && c.State != pod.StateCreated {
			return c
		}
	}
	return pod.Container{}
}

func recordRunning(cr pod.ContainerRecord, c pod.Container) pod.ContainerRecord {
	if cr.Running != c.ID {
		cr.Running, cr.RunningIn = c.ID, c.SandboxID
		cr.StopFailure = nil
		if f := cr.Failure; f != nil && (!isPullKey(f.Key) || f.Key == pullKey(c.Image)) {
			cr.Failure = nil // a pull failure is kept while the previous image runs
		}
	}
	cr.RunningSpec = pod.Definition{Hash: c.Hash, Image: c.Image, ImageID: c.ImageID}
	if cr.Replacing != c.ID {
		cr.Replacing = "" // the successor runs
	}
	return cr
}

// startInterrupted reports whether an instance never ran because its StartContainer call was interrupted. containerd
// reports that as a start error too, but real start errors are in the record. Without this distinction, an agent crash
// could fail a pod that cannot be restarted.
func startInterrupted(cr pod.ContainerRecord, c pod.Container) bool {
	return c.Reason == pod.ReasonStartError && c.StartedAt.IsZero() &&
		cr.StartFailed != c.ID && (cr.Exit == nil || cr.Exit.ContainerID != c.ID) &&
		(cr.Previous == nil || cr.Previous.ContainerID != c.ID)
}

// recordExit records an exit, unless it or a newer one is already recorded.
func recordExit(cr pod.ContainerRecord, e pod.Exit) pod.ContainerRecord {
	e.Replaced = cr.Replacing == e.ContainerID && !cr.Probed.Unhealthy(e.ContainerID)
	hookFailed := cr.PostStart.ContainerID == e.ContainerID && cr.PostStart.Stage == pod.HookFailed
	e.Unhealthy = hookFailed || cr.Probed.Unhealthy(e.ContainerID)
	if cr.Running == e.ContainerID {
		cr.Running, cr.RunningIn, cr.RunningSpec = "", "", pod.Definition{}
		cr.StopFailure = nil
	}
	if cr.Probed.ContainerID == e.ContainerID {
		cr.Probed = pod.ProbeResults{} // the results applied only to this instance
	}
	for _, h := range []*pod.HookRun{&cr.PostStart, &cr.PreStop} {
		if h.ContainerID == e.ContainerID {
			*h = pod.HookRun{}
		}
	}
	for _, recorded := range []*pod.Exit{cr.Exit, cr.Previous} {
		if recorded != nil && (recorded.ContainerID == e.ContainerID || recorded.Attempt > e.Attempt) {
			return cr
		}
	}
	if cr.Exit != nil {
		cr.Previous = cr.Exit
	}
	cr.Exit = &e
	return cr
}

func exitOf(c pod.Container, now pod.Timestamp) pod.Exit {
	return pod.Exit{
		ContainerID: c.ID,
		SandboxID:   c.SandboxID,
		Attempt:     c.Attempt,
		ExitCode:    c.ExitCode,
		Reason:      c.Reason,
		Message:     c.Message,
		StartedAt:   c.StartedAt,
		FinishedAt:  c.FinishedAt,
		At:          pod.FromWallTime(c.FinishedAt, now),
		Image:       c.Image,
		ImageID:     c.ImageID,
		Hash:        c.Hash,
		Inputs:      c.Inputs,
	}
}

// unknownExit synthesizes the exit of a running instance that has disappeared from the runtime.
func unknownExit(cr pod.ContainerRecord, now pod.Timestamp) pod.Exit {
	attempt := uint32(0)
	if cr.Attempts > 0 {
		attempt = cr.Attempts - 1
	}
	return pod.Exit{
		ContainerID: cr.Running,
		SandboxID:   cr.RunningIn,
		Attempt:     attempt,
		ExitCode:    pod.ExitCodeLost,
		Reason:      pod.ReasonStatusUnknown,
		Message:     "The container could not be located when the pod was inspected",
		FinishedAt:  now.Wall,
		At:          now,
		Image:       cr.RunningSpec.Image,
		ImageID:     cr.RunningSpec.ImageID,
		Hash:        cr.RunningSpec.Hash,
	}
}

func isFailedExit(e *pod.Exit) bool {
	return e.ExitCode != 0 || e.Reason == "OOMKilled"
}
