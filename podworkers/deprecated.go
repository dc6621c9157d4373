package podworkers

import (
	"cmp"

	"nodelet.dev/nodelet/internal/pod"
)

// PutObjects reports a change of objects that the pod refers to.
//
// Deprecated: Use [Mailbox.Retry].
func (m *Mailbox) PutObjects() { m.Retry() }

// PutPause suspends the pod, or resumes it if req is nil.
//
// Deprecated: Use [Mailbox.PutSuspend].
func (m *Mailbox) PutPause(req *pod.SuspendRequest) { m.PutSuspend(req) }

// PutVerdicts reports probe results.
//
// Deprecated: Use [Mailbox.PutProbeResults].
func (m *Mailbox) PutVerdicts(v pod.ProbeResults) { m.PutProbeResults(v) }

// Deletion returns the request to delete the pod, or nil.
//
// Deprecated: Use the record's Deletion method.
func Deletion(rec pod.Record) *pod.Stop { return rec.Deletion() }

// mergeDeprecated makes the deprecated fields equal to the fields of Settings that they shadow.
func (d *Deps) mergeDeprecated() {
	if d.HostIPs == nil {
		d.HostIPs = d.Settings.HostIPs
	}
	d.RuntimeName = cmp.Or(d.RuntimeName, d.Settings.RuntimeName)
	d.Settings.HostIPs, d.Settings.RuntimeName = d.HostIPs, d.RuntimeName
}
