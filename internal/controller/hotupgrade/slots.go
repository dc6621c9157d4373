package hotupgrade

import (
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/pod"
)

// This file names the two slots of a sidecar and their containers. The package comment has a table of what each slot runs.

// serving returns the container that counts for the pod's readiness, whichever revision it runs.
func (s *Sidecar) serving() ContainerState { return s.Containers[s.Slots.Serving] }

// standby returns the container that does not count for the pod's readiness.
func (s *Sidecar) standby() ContainerState { return s.Containers[s.Slots.Standby()] }

// old returns the container of the old slot. It is meaningful only before the handover, and in a rollback of the candidate.
func (s *Sidecar) old() ContainerState { return s.serving() }

// candidate returns the container of the new slot. It is meaningful only before the handover.
func (s *Sidecar) candidate() ContainerState { return s.standby() }

// promoted returns the container of the new slot. It is meaningful only after the handover.
func (s *Sidecar) promoted() ContainerState { return s.serving() }

// newest returns the container with the newest version: the candidate before the handover, and the promoted container after it.
func (s *Sidecar) newest() ContainerState { return s.Containers[s.Slots.Working()] }

func (s *Sidecar) servingSlot() *pod.Slot { return &s.Slots.Slot[s.Slots.Serving] }

func (s *Sidecar) standbySlot() *pod.Slot { return &s.Slots.Slot[s.Slots.Standby()] }

func (s *Sidecar) servingName() string { return kruise.SlotNames(s.Name)[s.Slots.Serving] }

// StandbyName returns the name of the standby slot in the pod.
func (s *Sidecar) StandbyName() string { return kruise.SlotNames(s.Name)[s.Slots.Standby()] }
