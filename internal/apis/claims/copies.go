package claims

import (
	"regexp"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/validation"
)

// A copy of a claim, and the data that its restore displaces, are directories beside the claim. Their names are valid names of
// claims, so every nodelet version lists, measures and deletes them as claims that no manifest declares.

const (
	copyInfix      = ".copy-"
	displacedInfix = ".failed-"
	timeLayout     = "20060102-150405"
)

var besideClaim = regexp.MustCompile(`^(.+)(\.copy-|\.failed-)(\d{8}-\d{6})$`)

// CopyName returns the name of a copy that is made at the given time.
func CopyName(claim string, at time.Time) string {
	const prefixMax = validation.DNS1123SubdomainMaxLength - len(displacedInfix) - len(timeLayout)
	return strings.TrimRight(claim[:min(len(claim), prefixMax)], ".-") + copyInfix + at.UTC().Format(timeLayout)
}

// DisplacedBy returns the name or the path of the data that the restore of a copy displaces.
func DisplacedBy(copyNameOrPath string) string {
	return besideClaim.ReplaceAllString(copyNameOrPath, "${1}"+displacedInfix+"${3}")
}

// ParseBeside returns the claim that a copy or displaced data belongs to, or "" for any other name.
func ParseBeside(name string) (claim string, isCopy bool) {
	parts := besideClaim.FindStringSubmatch(name)
	if parts == nil {
		return "", false
	}
	return parts[1], parts[2] == copyInfix
}

// CompareAge orders the names of two copies, the older copy first.
func CompareAge(a, b string) int {
	return strings.Compare(besideClaim.ReplaceAllString(a, "${3}"), besideClaim.ReplaceAllString(b, "${3}"))
}

// TaskKind is what a [Task] does.
type TaskKind string

const (
	// Check finds out whether the claim is empty.
	Check TaskKind = "Check"
	// Copy makes a durable copy of the claim, in place of any directory with the copy's name.
	Copy TaskKind = "Copy"
	// Restore puts the copy in the claim's place, and keeps the claim's data beside it. If that has happened already, it succeeds
	// and exchanges nothing.
	Restore TaskKind = "Restore"
	// RemoveCopy erases the copy, if it exists.
	RemoveCopy TaskKind = "RemoveCopy"
)

// Task is work on the directories of a claim. A task can be repeated after a crash at any point.
type Task struct {
	Kind  TaskKind
	Claim types.NamespacedName
	// Copy is the name of the copy.
	Copy string
	// Spare names an earlier copy that a Copy may erase if it needs the room, or is "".
	Spare string
	// Dirs is set for a Restore. It is the result of the Copy.
	Dirs Dirs
}

// Dirs identifies the directories of a claim and of its copy, whatever they are named later.
type Dirs struct {
	Claim string `json:"claim"`
	Copy  string `json:"copy"`
}

// Result is the outcome of a [Task].
type Result struct {
	// Path is the location of the copy, or of the data that a Restore has displaced.
	Path string
	Dirs Dirs
	// IsEmpty is the answer of a Check.
	IsEmpty bool
	// ErasedSpare means that a Copy has erased [Task.Spare], even if it has failed afterwards.
	ErasedSpare bool
	// Failure says why the task has failed, or is "". Detail may quote file names, and so is not for notifications.
	Failure, Detail string
	// LacksRoom means that a Copy has failed before it began, because the disk has too little free space or too few free inodes.
	LacksRoom bool
	// MayBeRestored means that a failed Restore may have exchanged the directories all the same.
	MayBeRestored bool
}
