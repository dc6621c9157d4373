package source

import (
	"fmt"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/objects"
)

// reasonImmutable is the reason of the problem that an immutable field was changed.
const reasonImmutable = "Immutable"

// rejectForbiddenUpdates marks each object as broken that changes an immutable field of its last good version.
func (s *lastGoodStore) rejectForbiddenUpdates(name string, content *parsedManifest) {
	for _, it := range content.items {
		before := s.lastGood(it.id)
		hasImmutableFields := before != nil && apis.HasImmutableFields(before)
		if !hasImmutableFields || it.isInstallHook() { // the release stage ignores the change of an install hook
			continue
		}
		for _, e := range apis.ValidateUpdate(apis.DefaultObject(before), apis.DefaultObject(it.value)) {
			content.broken = append(content.broken, it.id)
			content.report(objects.Problem{
				Origin: name, Line: it.line, Object: it.NamespacedName, Kind: it.Kind, Field: e.Field, Reason: reasonImmutable,
				Message: fmt.Sprintf("%s: cannot accept %s: %s", name, it.id, e.Error()),
			})
		}
	}
}
