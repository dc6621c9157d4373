package source

import (
	"bytes"
	"regexp"
	"time"

	"k8s.io/apimachinery/pkg/util/sets"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/objects"
)

// The content of an origin is accepted whole or not at all (INV-25). For example, shop.yaml defines the Pods a and b, and an edit
// changes the image of a and misspells a field of b. Both Pods then stay as they were, until the file is corrected. If the file is
// new, neither starts. That takes these steps:
//
//  1. An object that changes an immutable field is marked as invalid, like an object that fails validation (immutable.go).
//  2. findInvalid collects what is known about content with an invalid object (this file). Such content may be too damaged to show
//     which objects it defines, so mayBeVersionOf errs on the side of keeping an object.
//  3. The whole content is rejected, and the origin keeps its last good objects, if it has any (reject.go).
//  4. An invalid origin also keeps in force the objects that it may have taken from another origin, whether they leave that origin in
//     the same delivery (departed.go) or have left with a removed file (vanished.go).

// invalidContent is what is known about the content of an origin that has an invalid object.
type invalidContent struct {
	arrivedAt time.Time
	// isNew means that the origin had no objects, so it may be another origin under a new name.
	isNew bool
	// named has all objects that could be identified, and broken has those of them that are invalid.
	named, broken sets.Set[id]
	// renamedKinds has the kindFamily of each named object that is new, and so may be an object in force under another name.
	renamedKinds sets.Set[string]
	// incomplete means that a document could not be identified. guessedNames then has the names in the text.
	incomplete   bool
	guessedNames sets.Set[string]
	// problems has the problems of the content, before rejectAll adds to them which objects stay in force.
	problems []objects.Problem
}

// findInvalid describes the next content of an origin. It returns nil if that content has no invalid object.
func (s *lastGoodStore) findInvalid(name string, content *parsedManifest) *invalidContent {
	isValid := len(content.broken) == 0 && !content.incomplete
	if isValid {
		return nil
	}
	named, renamedKinds := content.named(), sets.New[string]()
	for object := range named {
		if s.lastGood(object) == nil {
			renamedKinds.Insert(kindFamily(object.Kind))
		}
	}
	return &invalidContent{
		arrivedAt:    s.now,
		isNew:        len(s.origin(name).items) == 0,
		named:        named,
		broken:       sets.New(content.broken...),
		renamedKinds: renamedKinds,
		incomplete:   content.incomplete,
		guessedNames: content.guessedNames,
		problems:     content.problems,
	}
}

// kindFamily returns the same value for all kinds that run pods, because a release may turn a Deployment into a StatefulSet.
func kindFamily(kind string) string {
	if apis.WorkloadKind(kind) != "" {
		return apis.KindPod
	}
	return kind
}

// mayBeVersionOf reports whether an invalid part of the content may be a version of an object. replacesOrigin means that the content
// replaces the origin that has defined the object.
func (c *invalidContent) mayBeVersionOf(object id, replacesOrigin bool) bool {
	switch {
	case c.named.Has(object):
		return c.broken.Has(object)
	case c.guessedNames.Has(object.Name):
		return true
	case replacesOrigin: // the object may be in a document that cannot be identified, or may have a new name
		return c.incomplete || c.renamedKinds.Has(kindFamily(object.Kind))
	default:
		return false
	}
}

var nameField = regexp.MustCompile(`(?:^|[\s{,"])name"?:\s*["']?([a-z0-9][a-z0-9.-]*)`)

// guessNames returns the first name in each document of a text that cannot be parsed.
func guessNames(data []byte) sets.Set[string] {
	names := sets.New[string]()
	for document := range bytes.SplitSeq(data, []byte("\n---")) {
		if match := nameField.FindSubmatch(document); match != nil {
			names.Insert(string(match[1]))
		}
	}
	return names
}
