package revision

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"nodelet.dev/nodelet/internal/apis/apps"
)

// changes lists what distinguishes the desired revision, as the failed pod has tried it, from the last good one.
func (j *judge) changes(failure *Failure) []string {
	out := slices.Clone(failure.Changes)
	good := j.LastGood()
	for _, p := range j.pods(func(p *Pod) bool { return p.name() == failure.Pod }) {
		gained, lost := good.Sets.Changes(p.Sets)
		for _, name := range gained {
			out = append(out, "SidecarSet "+name+" (added)")
		}
		for _, name := range lost {
			out = append(out, "SidecarSet "+name+" (removed)")
		}
		for _, c := range p.Containers {
			before := good.Containers[c.Name]
			switch {
			case before.Image != "" && c.Image != before.Image:
				out = append(out, ImageChange(before.Image, c.Image))
			case c.TagLost:
				out = append(out, "the tag of image "+c.Image)
			case c.ImageDiffers(before.Inputs):
				out = append(out, "the build of image "+c.Image)
			case p.Template != good.Template && c.SpecHash != before.SpecHash && c.Name == c.NameInPod:
				out = append(out, "the spec of container "+c.Name)
			}
			tried := c.Inputs
			if !p.Reached || j.failsReload(c) { // a hot upgrade has gone back already, and a reload starts nothing
				tried = j.Desired.Values
			}
			for _, name := range tried.ChangedConfigMaps(before.Inputs) {
				out = append(out, "ConfigMap "+name)
			}
		}
	}
	if len(out) == 0 {
		return []string{"the template or a Secret"}
	}
	return union(out, nil)
}

// ImageChange describes a change of an image's name.
func ImageChange(before, after string) string { return fmt.Sprintf("image %s (was %s)", after, before) }

// Published returns the failure for the status, or nil. A revision that only waits has not failed.
func (h *History) Published() *apps.RevisionFailure {
	if h.Failure == nil || h.Failure.Waiting {
		return nil
	}
	return &h.Failure.RevisionFailure
}

// Summary says what has failed, and how.
func (f *Failure) Summary() string {
	cause := "pod " + f.Pod + " " + f.Cause
	if f.Container != "" {
		cause = "container " + f.Container + " of " + cause
	}
	if f.Pod == "" {
		cause = "a pod " + f.Cause
	}
	return cause
}

// Describe explains the failure: why, what differs, what the pods run, and how to go on. It does not claim that they serve.
// restart is the command that retries the revision, or "".
func (h *History) Describe(onFailure, restart string) string {
	f := h.Failure
	cause := f.Summary()
	if len(f.Changes) > 0 {
		cause += "; changed: " + strings.Join(f.Changes, ", ")
	}
	retry := "to retry, edit the manifests"
	if restart != "" {
		retry += " or run `" + restart + "`"
	}
	switch {
	case f.Waiting:
		return cause + "; pods start from the last good revision, and the update is retried automatically"
	case len(h.Held) == 0 && h.lacksValues():
		return cause + "; pods start from the previous template, but its ConfigMap values predate nodelet's upgrade and are lost; " + retry
	case len(h.Held) == 0:
		return cause + "; pods start from the last good revision instead of the manifests; " + retry
	case f.Set != "":
		return cause + "; pods start without SidecarSet " + f.Set + ", but keep the new template, because it may have migrated data"
	case onFailure == apps.OnFailureHold:
		return cause + "; not rolled back, because " + apps.OnFailureAnnotation + " is Hold; " + retry
	}
	return cause + "; not rolled back, because it may have migrated data; to go back anyway, revert the manifests or set " +
		apps.OnFailureAnnotation + ": Rollback"
}

// EventReason returns the reason for the event that reports the failure.
func (h *History) EventReason() string {
	switch {
	case h.Failure.Waiting:
		return "RolloutPostponed"
	case len(h.Held) > 0:
		return "RolloutFailed"
	}
	return apps.ReasonRolledBack
}

// ExcuseNote returns an addition for the status while exits do not count, or "".
func (h *History) ExcuseNote() string {
	if h.Evidence != nil {
		for _, key := range slices.Sorted(maps.Keys(h.Evidence.Exits)) {
			if excuse := h.Evidence.Exits[key].Excuse; excuse != "" {
				return "; exits cause no rollback while " + excuse + " is starting"
			}
		}
	}
	return ""
}

// lacksValues reports whether the ConfigMaps of the last good revision may have changed before nodelet could store them.
func (h *History) lacksValues() bool {
	good := h.LastGood()
	for _, start := range good.Containers {
		if start.ConfigMaps != "" {
			return false
		}
	}
	return good.Adopted && h.Desired.Values.ConfigMaps != ""
}
