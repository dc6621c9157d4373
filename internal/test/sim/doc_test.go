// Package sim runs the decision cores of the node and of many pods, as they ship, against
// a model of everything around them: one thread, a virtual clock, and every choice drawn
// from a seed, so that a history that went wrong can be run again.
//
// The model has a runtime that fails before the effect of a call, after it, late
// or never; programs that end, are killed or ignore signals; a disk that is
// full; an agent that is killed at any moment and reads back what it last wrote;
// a machine that reboots; a wall clock that steps; events that are lost or late;
// a user who edits, resizes, replaces and deletes pods; and, in some histories, logs
// that are written and rotated, as real files, or containers that are put into pods
// while they run, changed and taken away, or SidecarSets that are injected and rolled
// out, with images that fail and programs that hand over from slot to slot, or a CSI driver
// that fails as the runtime does. The worker of the model carries out what package podsync decides,
// as package podworkers does, and its agent what package podmanager decides, as package agent does.
//
// Beside the model stands the truth: what really ran, when, and how it ended.
// After every event it is held against the invariants, each under its row's
// name. After the last fault every pod has to reach its goal within a bound, and
// at the end nothing may be left.
//
// The files: world (time), machine, calls, programs (the runtime), disk, worker,
// wave, agent (what nodelet does), user, chaos (what happens to it), truth, and
// the checks; of SidecarSets rollout (their author), rollout_disk, rollout_slots (the
// programs), rollout_checks and rollout_goals; of updates on a small node updates (the author), updates_node
// (objects, claims, eviction, image collection, old state files) and updates_checks.
package sim
