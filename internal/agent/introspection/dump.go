package introspection

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/agent/activity"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync"
	"nodelet.dev/nodelet/internal/server"
)

// Dump is the agent's internal state, for debugging. It omits pod specs, because environment values may be secret.
type Dump struct {
	TakenAt time.Time            `json:"takenAt"`
	Agent   agentapi.Status      `json:"agent"`
	Config  config.Configuration `json:"config"`
	// IterationTime is the duration of the sync loop's current iteration.
	IterationTime string    `json:"iterationTime,omitempty"`
	PLEG          *plegDump `json:"pleg,omitempty"`
	Pods          []podDump `json:"pods"`
}

type plegDump struct {
	LastIteration        time.Time `json:"lastIteration,omitzero"`
	LastRelist           time.Time `json:"lastRelist,omitzero"`
	EventStreamConnected bool      `json:"eventStreamConnected"`
	Problem              string    `json:"problem,omitempty"`
	SlowestPod           string    `json:"slowestPod,omitempty"`
	SlowSince            time.Time `json:"slowSince,omitzero"`
}

type podDump struct {
	Namespace string `json:"namespace"`
	Name      string `json:"name"`
	UID       string `json:"uid,omitempty"`
	Source    string `json:"source"`
	Origin    string `json:"origin"`
	// HasWorker is false for a pod that waits to be started.
	HasWorker      bool              `json:"hasWorker"`
	Phase          string            `json:"phase"`
	Status         corev1.PodPhase   `json:"statusPhase,omitempty"`
	Images         map[string]string `json:"images"`
	WaitingReasons []pod.Wait        `json:"waitingReasons,omitempty"`
	Plan           planDump          `json:"plan"`
	InFlight       activity.InFlight `json:"inFlight"`
	RuntimeStatus  runtimeStatusDump `json:"runtimeStatus"`
	// Record is the pod worker's checkpointed state. InMemory is lost when the agent restarts.
	Record   pod.Record   `json:"record"`
	InMemory inMemoryDump `json:"inMemory"`
}

// planDump is the pod's latest plan.
type planDump struct {
	Batch      []string  `json:"batch,omitempty"`
	Background []string  `json:"background,omitempty"`
	WakeAt     time.Time `json:"wakeAt,omitzero"`
}

// runtimeStatusDump is the latest status from the runtime.
type runtimeStatusDump struct {
	TakenAt    time.Time       `json:"takenAt,omitzero"`
	Sandboxes  []sandboxDump   `json:"sandboxes,omitempty"`
	Containers []containerDump `json:"containers,omitempty"`
}

type sandboxDump struct {
	ID       string   `json:"id"`
	Attempt  uint32   `json:"attempt"`
	Ready    bool     `json:"ready"`
	IPs      []string `json:"ips,omitempty"`
	SpecHash string   `json:"specHash,omitempty"`
}

type containerDump struct {
	ID       string `json:"id"`
	Sandbox  string `json:"sandbox"`
	Name     string `json:"name"`
	Attempt  uint32 `json:"attempt"`
	State    string `json:"state"`
	ExitCode int32  `json:"exitCode"`
	Reason   string `json:"reason,omitempty"`
	Image    string `json:"image"`
	Hash     string `json:"hash,omitempty"`
}

// inMemoryDump holds the fields of a pod.Record that are not persisted.
type inMemoryDump struct {
	VolumesReady   bool                  `json:"volumesReady"`
	VolumesFailure *pod.Failure          `json:"volumesFailure,omitempty"`
	StopFailure    *pod.Failure          `json:"stopFailure,omitempty"`
	Stopped        []string              `json:"stoppedSandboxes,omitempty"`
	Pulled         map[string]pod.Pulled `json:"pulled,omitempty"`
}

// Debug implements server.Agent.
func (v *View) Debug() server.Debug {
	d := server.Debug{Profiling: v.StartupConfig.EnableProfilingHandler}
	if v.StartupConfig.EnableStateDump {
		d.State = func(ctx context.Context) any { return v.dump(ctx) }
	}
	return d
}

func (v *View) dump(ctx context.Context) Dump {
	h := v.PLEG.Health()
	d := Dump{
		TakenAt: time.Now(), Agent: v.Status(ctx), Config: v.Current.Load().Redacted(),
		IterationTime: v.sinceHeartbeat().Round(time.Millisecond).String(),
		PLEG: &plegDump{
			LastIteration: h.Looped, LastRelist: h.Relisted, EventStreamConnected: h.Stream, SlowestPod: string(h.Slow), SlowSince: h.SlowSince,
		},
		Pods: []podDump{},
	}
	if h.Err != nil {
		d.PLEG.Problem = h.Err.Error()
	}
	for _, r := range v.Snapshot().Pods.All() {
		p := dumpOf(r)
		p.HasWorker = v.Cache.Has(r.Pod.UID)
		p.InFlight = v.Activity.InFlight(r.Pod.UID)
		d.Pods = append(d.Pods, p)
	}
	return d
}

func dumpOf(r *podsync.Report) podDump {
	d := podDump{
		Namespace: r.Pod.Namespace, Name: r.Pod.Name, UID: string(r.Pod.UID), Source: pod.Source(r.Pod), Origin: pod.Origin(r.Pod),
		Phase: r.Phase.String(), Status: r.Status.Phase, Images: imagesOf(&r.Pod.Spec), WaitingReasons: r.Waits,
		Plan: planDump{
			Batch: printable.Strings(r.Plan.Wave), Background: printable.Strings(r.Plan.Background), WakeAt: r.Plan.WakeAt.Wall,
		},
		RuntimeStatus: runtimeStatusDump{TakenAt: r.Observed.TakenAt},
		Record:        r.Record,
		InMemory: inMemoryDump{
			VolumesReady: r.Record.VolumesReady, VolumesFailure: r.Record.VolumesFailure,
			StopFailure: r.Record.Sandbox.StopFailure, Stopped: r.Record.Sandbox.Stopped, Pulled: map[string]pod.Pulled{},
		},
	}
	d.Record.Status = nil // available from /pods
	for name, c := range r.Record.Containers {
		if c.Pulled.Image != "" {
			d.InMemory.Pulled[name] = c.Pulled
		}
	}
	for _, s := range r.Observed.Sandboxes {
		d.RuntimeStatus.Sandboxes = append(d.RuntimeStatus.Sandboxes,
			sandboxDump{ID: s.ID, Attempt: s.Attempt, Ready: s.Ready, IPs: s.IPs, SpecHash: s.Spec})
	}
	for _, c := range r.Observed.Containers {
		d.RuntimeStatus.Containers = append(d.RuntimeStatus.Containers, containerDump{
			ID: c.ID, Sandbox: c.SandboxID, Name: c.Name, Attempt: c.Attempt, State: c.State.String(), ExitCode: c.ExitCode,
			Reason: c.Reason, Image: c.Image, Hash: c.Hash,
		})
	}
	return d
}

// imagesOf returns the images of all containers by name.
func imagesOf(spec *corev1.PodSpec) map[string]string {
	out := map[string]string{}
	for c := range pod.AllContainers(spec) {
		out[c.Name] = c.Image
	}
	return out
}

// maxDumpFiles is the number of dump files to retain.
const maxDumpFiles = 5

// WriteState writes a Dump to a file in the run directory and returns its path. The agent must be running. The dump is
// not logged, because it is large and only root should read it.
func (v *View) WriteState(ctx context.Context) (path string, err error) {
	if !v.StartupConfig.EnableStateDump {
		return "", errors.New("cannot write the state: set enableStateDump: true in the configuration and restart nodelet")
	}
	text, err := json.MarshalIndent(v.dump(ctx), "", "  ")
	if err != nil {
		return "", fmt.Errorf("cannot write the state: %w", err)
	}
	path = filepath.Join(v.StartupConfig.RunDirectory, "state-"+time.Now().UTC().Format("20060102T150405.000000000")+".json")
	if err := os.WriteFile(path, append(text, '\n'), 0o600); err != nil {
		return "", fmt.Errorf("cannot write the state: %w", err)
	}
	all, err := filepath.Glob(filepath.Join(v.StartupConfig.RunDirectory, "state-*.json"))
	if err != nil {
		return path, fmt.Errorf("cannot list old state dumps: %w", err)
	}
	slices.Sort(all) // the names sort by time
	for _, old := range all[:max(0, len(all)-maxDumpFiles)] {
		if err := os.Remove(old); err != nil {
			return path, fmt.Errorf("cannot remove an old state dump: %w", err)
		}
	}
	return path, nil
}
