// Package hotupgrade is the state machine that replaces a sidecar without downtime, as OpenKruise's HotUpgrade does. The package
// is pure: it only changes a sidecar's [pod.Slots]. Package sidecarset decides which pod gets which revision.
//
// A hot-upgrade sidecar runs as two containers. Normally one container runs the sidecar, and the other runs an "empty image" that
// does nothing. An upgrade starts the new revision in place of the empty image. Once the new container has stayed ready, the old
// container is replaced with the empty image.
//
// # Terms
//
//	slot       one of the two containers of a hot-upgrade sidecar
//	serving    the slot that counts for the pod's readiness, and is never emptied; the other slot is the standby slot. The
//	           word names this role only, and does not say which container has the traffic
//	new slot   the slot that gets the new revision; the old slot is the slot that was the serving slot before the upgrade
//	to empty   to replace a slot's container with the empty image
//	peer       the other slot, whose version a container reads from SIDECARSET_VERSION_ALT
//	takeover   the new program takes the traffic from the old program. nodelet cannot see this, and so assumes that a
//	           takeover may have happened once the new slot is ready
//	handover   nodelet makes the new slot the serving slot, and stops the old container
//	edit       any change of the revision that a sidecar should run: an update, a revert by the user, or a rollback
//
// The old slot and the new slot swap their roles at the handover. The code therefore has one name for the new slot's container
// before the handover, and another name after it (slots.go):
//
//	                           serving slot            standby slot
//	stable                     the sidecar             the empty image
//	before the handover        the old container       the candidate, in the new slot
//	rollback of the candidate  the old container       the candidate, and then the empty image
//	after the handover         the promoted container  the old container, and then the empty image
//	rollback after handover    the previous revision   the old container, and then the empty image
//
// # States
//
// [pod.HotState] names the states of a sidecar's slots, each with the prefix Hot. states.go has all transitions; the
// tables here show the main ones. A good upgrade takes this path:
//
//	from                    to                      when
//	Stable                  Starting                the pod gets a revision that changes the sidecar
//	Starting                Ready                   the new slot is ready
//	Ready                   Draining                all new slots have stayed ready: the handover
//	Draining                Verifying               the old container is gone
//	Verifying               Stable                  the new container passes its probe alone, and stays ready
//
// The state Ready lasts for the stabilization period (see package sidecarset), or for min-ready-seconds if that is longer. The
// state Verifying also lasts for the stabilization period, unless another pod has already been available with the revision.
//
// Before the handover, a failure leaves the old container running:
//
//	Ready                   StartingAfterTakeover   the new slot is unready again
//	Starting                Failed                  the revision fails; see observeStart
//	StartingAfterTakeover   FailedAfterTakeover     the revision fails, or the new slot crashes while the old slot is unready
//	Starting*, Failed*      Ready                   the new slot is ready
//
// By default, a failed upgrade is rolled back. With on-failure Hold, it is rolled back in only two cases: the set no longer manages
// the pod, or the new slot crashes after a takeover while the old slot is unready.
//
// A rollback is an edit to the old revision, like a revert by the user. The rollback empties the new slot, and then makes sure that
// the old slot has the traffic, because the old program may have given it up:
//
//	Starting, Failed        RevertingAfterTakeover  the old slot can be probed or has restarted, or a hook may have taken over
//	Starting, Failed        Reverting               otherwise
//	*AfterTakeover          RevertingAfterTakeover  always
//	RevertingAfterTakeover  ProbingOld              the old slot has a network probe, and is ready
//	RevertingAfterTakeover  Reverting               otherwise: the old slot is restarted, which is a short outage
//	ProbingOld              Stable                  the old slot passes its probe
//	ProbingOld              RestartingOld           the old slot fails its probe, and is restarted
//	Reverting               Stable                  both slots have their final containers
//	RestartingOld           Stable                  both slots have their final containers
//
// If a restart would give the old container changed Secret values, the rollback does not restart the container, and waits for the
// next edit. Those values may be what made the new container fail.
//
// After the handover, a failure is an outage, so the upgrade is rolled back whatever on-failure says. The previous revision then
// starts in the new slot:
//
//	Draining, Verifying     Restoring               the new container crashes or fails its probe
//	Verifying               Restoring               the deadline passes
//	Restoring               Stable                  both slots have their final containers
//
// The state DrainingWithoutPrevious is how earlier nodelet versions stored Draining. It has no previous revision to restore, and so
// leads to Stable without a check of the new container. Once the slots are Stable, a sidecar that crashes is restarted like any
// other container.
//
// The status of a set shows phases, each of which groups some states. The phase is Resetting from the handover until Stable, and
// Reverting during any rollback. Before the handover, the phase is Starting, Ready or Failed.
//
// # A second edit, and reboots
//
// While the new slot is starting or has failed, a further edit applies at once. In all other states, an edit waits until the state
// is Stable, even if the edit is a revert. The exception is an upgrade that is stuck ([Sidecar.EmptyingBlocksEdits]). onEdit defines
// what an edit does in each state.
//
// A reboot is not itself a transition. All containers start again from their specs, which counts as a restart, and the progress
// deadline begins again. An old container that was draining is therefore gone after a reboot. While the new container starts up
// again, it may fail its probe for 30 seconds, or for min-ready-seconds if that is longer.
//
// # The handover probe
//
// From the handover on, one of the new container's probes runs every second. That is its readiness, liveness or startup probe, and
// a network probe is preferred. The probe may fail failureThreshold times, and at least 3 times.
package hotupgrade
