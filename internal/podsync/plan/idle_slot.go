package plan

import (
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// A hot-upgrade sidecar has two containers, called slots. The idle slot runs a placeholder image (hotUpgradeEmptyImage)
// and inherits the sidecar's command. Some placeholder images need that command, and others cannot run it. CRI does not
// expose the content of an image, so the slot tries the command and falls back to the image's entrypoint.

// usesImageEntrypoint decides whether the next instance of a container falls back.
func (b *builder) usesImageEntrypoint(c *corev1.Container) bool {
	cr := b.rec.Container(c.Name)
	fallsBack := pod.IsHotUpgradePlaceholder(c) && (cr.UseImageEntrypoint || cr.Exit != nil && cr.Exit.IsCrash(c, b.sandbox.ID))
	if fallsBack != cr.UseImageEntrypoint {
		cr.UseImageEntrypoint = fallsBack
		b.rec.SetContainer(c.Name, cr)
	}
	return fallsBack
}

// canFallBackToEntrypoint reports whether a container can still fall back if its start is refused.
func (b *builder) canFallBackToEntrypoint(c *corev1.Container) bool {
	return pod.IsHotUpgradePlaceholder(c) && len(c.Command)+len(c.Args) > 0 && !b.rec.Container(c.Name).UseImageEntrypoint
}

// NeedsEntrypointFallback reports whether the runtime refused the command of an idle slot. This counts as neither a failure nor a
// restart.
func (r Result) NeedsEntrypointFallback() bool { return r.Action.TriesCommand && startRefused(r.Err) }
