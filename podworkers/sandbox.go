package podworkers

import (
	"context"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/plan"
	"nodelet.dev/nodelet/runtime"
)

// killSandboxes advances each sandbox by one stage: stop, kill the shim if it does not respond, remove.
func (s *podSync) killSandboxes(actions []Action) {
	for _, a := range actions {
		s.inParallel(a, func(ctx context.Context, a Action) error {
			switch a.Op {
			case plan.OpStopSandbox:
				return s.config.Runtime.StopSandbox(ctx, a.ID)
			case plan.OpKillShim:
				if c, isContainer := s.status.ByID(a.ID); isContainer {
					return s.config.Runtime.KillShim(ctx, c.SandboxID, c.ID)
				}
				return s.config.Runtime.KillShim(ctx, a.ID, "")
			default:
				return s.config.Runtime.RemoveSandbox(ctx, a.ID)
			}
		})
	}
}

func (s *podSync) syncVolumes(actions []Action) {
	for _, a := range actions {
		s.inParallel(a, func(ctx context.Context, a Action) error {
			switch a.Op {
			case plan.OpSetUpVolumes:
				return s.config.Volumes.SetUp(ctx, s.pod)
			case plan.OpRefreshVolumes:
				return s.config.Volumes.Refresh(ctx, s.pod)
			default:
				return s.config.Volumes.TearDown(ctx, s.pod.UID)
			}
		})
	}
}

// createSandbox claims the host ports first, because a duplicate port mapping would take another pod's traffic.
func (s *podSync) createSandbox(a *Action) {
	if a == nil {
		return
	}
	s.inParallel(*a, func(ctx context.Context, a Action) error {
		if err := s.config.Ports.Claim(ctx, s.pod); err != nil {
			return err
		}
		_, err := s.config.Runtime.CreateSandbox(ctx, runtime.SandboxRequest{Pod: s.pod, Attempt: a.Attempt, SpecHash: s.specHash})
		return err
	})
}

// syncHostPorts releases the ports of a terminated pod, and reserves the ports of a sandbox that this agent did not create.
func (w *podWorker) syncHostPorts() {
	sandbox, _ := w.cache.status.Newest()
	switch {
	case w.podState.Phase >= pod.PhaseTerminated:
		w.config.Ports.Release(w.pod.UID)
	case sandbox.Ready && !w.portsAdopted:
		w.portsAdopted = true
		w.config.Ports.Adopt(w.pod)
	}
}

func (s *podSync) resize(actions []Action) {
	for _, a := range actions {
		s.inParallel(a, func(ctx context.Context, a Action) error {
			if a.Op == plan.OpResizeSandbox {
				return s.config.Runtime.ResizeSandbox(ctx, s.pod, a.ID, a.Resources)
			}
			return s.config.Runtime.ResizeContainer(ctx, runtime.ResizeRequest{
				Pod: s.pod, Name: a.Container, ID: a.ID, Resource: a.Resource, Shrinks: a.Shrinks,
			})
		})
	}
}
