package apis

import (
	"fmt"
	"slices"
	"strings"
)

// Reasons of errors that are not about the form of an object.
const (
	// ReasonEmpty is that of the one error of a file without any document.
	ReasonEmpty = "Empty"
	// ReasonWithoutEffect is that of an object which is of no use on a single node.
	ReasonWithoutEffect = "WithoutEffect"
	// ReasonNeedsCluster marks an ignored object or field that would have changed behaviour in a cluster.
	ReasonNeedsCluster = "NeedsCluster"
	// ReasonSkipped marks an object of a supported kind that must not run, such as a Helm test hook.
	ReasonSkipped = "Skipped"
	// ReasonPassive marks a passive object whose effect depends on the other objects.
	ReasonPassive = "Passive"
	// ReasonMalformed marks a passive object that is ignored because of a mistake in it.
	ReasonMalformed = "Malformed"
)

// Error is one thing that is wrong with one object of a file.
type Error struct {
	Line      int    // line of the file, 0 when unknown
	Index     int    // which object of the file, from 0
	Kind      string // kind of the object, "" when it cannot be told
	Namespace string // namespace as written
	Name      string // name as written, "" when it cannot be told
	Field     string // path of the field, "" when the whole object is meant
	Reason    string // one word: Syntax, Kind, UnknownField, DuplicateField, Type, or one of the above
	Detail    string // what is wrong, in words
	// Passive is the object, if it is skipped but to be stored.
	Passive *Passive
}

// Skipped reports whether the object is not run, which is no error of its file.
func (e *Error) Skipped() bool {
	return slices.Contains([]string{ReasonWithoutEffect, ReasonNeedsCluster, ReasonSkipped, ReasonPassive, ReasonMalformed}, e.Reason)
}

// Error names the object, the line, the field and the reason.
func (e *Error) Error() string {
	var b strings.Builder
	if !e.Skipped() {
		b.WriteString("cannot decode ")
	}
	b.WriteString(e.Object())
	if e.Line > 0 {
		fmt.Fprintf(&b, " at line %d", e.Line)
	}
	b.WriteString(": ")
	if e.Field != "" {
		b.WriteString(e.Field)
		b.WriteString(": ")
	}
	b.WriteString(e.Detail)
	return b.String()
}

// Object names the object in words: kind, namespace and name as far as they
// are known, else its position in the file.
func (e *Error) Object() string {
	kind := e.Kind
	if kind == "" {
		kind = "object"
	}
	switch {
	case e.Name != "" && e.Namespace != "":
		return fmt.Sprintf("%s %s/%s", kind, e.Namespace, e.Name)
	case e.Name != "":
		return fmt.Sprintf("%s %q", kind, e.Name)
	}
	return fmt.Sprintf("%s %d of the file", kind, e.Index+1)
}
