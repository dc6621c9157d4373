package config

import (
	"fmt"
	"strings"
)

// OriginKind is the type of source that set a value.
type OriginKind uint8

// Origin kinds, in increasing precedence.
const (
	FromDefault OriginKind = iota
	FromFile
	FromDropIn
	FromEnvironment
	FromFlag
)

// Origin is where a value was set.
type Origin struct {
	Kind OriginKind
	// Name is the path of a file, or the name of a variable, or of a flag without
	// its dashes.
	Name string
	// Line and Column count from one; both are zero outside of files. Column is
	// also zero when only the line is known.
	Line   int
	Column int
}

// String formats the origin for users: default, PATH:LINE, drop-in
// PATH:LINE, environment NAME or flag --NAME.
func (o Origin) String() string {
	switch o.Kind {
	case FromDefault:
		return "default"
	case FromFile:
		return fmt.Sprintf("%s:%d", o.Name, o.Line)
	case FromDropIn:
		return fmt.Sprintf("drop-in %s:%d", o.Name, o.Line)
	case FromEnvironment:
		return "environment " + o.Name
	case FromFlag:
		return "flag --" + o.Name
	}
	return "unknown"
}

// position formats a file origin as PATH:LINE:COLUMN, which editors recognize.
func (o Origin) position() string {
	switch {
	case o.Kind != FromFile && o.Kind != FromDropIn:
		return o.String()
	case o.Line == 0:
		return o.Name
	case o.Column == 0:
		return fmt.Sprintf("%s:%d", o.Name, o.Line)
	}
	return fmt.Sprintf("%s:%d:%d", o.Name, o.Line, o.Column)
}

// Error is one configuration error.
type Error struct {
	Origin Origin
	// Reason names the field, the problem and the fix.
	Reason string
	cause  error
}

// Error returns the position and the reason.
func (e *Error) Error() string { return e.Origin.position() + ": " + e.Reason }

// Unwrap returns the underlying I/O error, if any.
func (e *Error) Unwrap() error { return e.cause }

// Errors lists all configuration errors in source order. It is never empty.
type Errors []*Error

// Error returns one line for each error.
func (e Errors) Error() string {
	if len(e) == 1 {
		return "cannot use the configuration: " + e[0].Error()
	}
	var b strings.Builder
	fmt.Fprintf(&b, "cannot use the configuration, it has %d errors:", len(e))
	for _, one := range e {
		b.WriteString("\n" + one.Error())
	}
	return b.String()
}

// Unwrap returns the individual errors.
func (e Errors) Unwrap() []error {
	list := make([]error, 0, len(e))
	for _, one := range e {
		list = append(list, one)
	}
	return list
}
