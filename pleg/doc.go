// Package pleg is the pod lifecycle event generator. It watches the container runtime and reports each changed pod with
// its latest status.
//
// A container event only triggers an inspection of its pod: state is never derived from events. A periodic relist catches
// lost events. The relist runs every second while the event stream is down, and backs off to once a minute while the stream
// is connected. Several pods are inspected concurrently, so a single slow pod delays no other pod (INV-23 in internal/INVARIANTS.md).
package pleg
