package pod

import (
	"path"
	"regexp"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
)

// Users repair data by replacing a server's command with a command that only waits, and by working in the pod. This file recognizes
// such a repair from the manifest.

// Repair names a container that can write to a durable volume, and that an edit makes idle or puts back to work. It is zero for any
// other edit.
type Repair struct {
	Container string
	// Ends means that the container is idle before the edit.
	Ends bool
}

// RepairBetween returns the repair that the edit from one spec to another begins or ends.
func RepairBetween(before, after *corev1.PodSpec) Repair {
	if name := writerIdleOnlyIn(after, before); name != "" {
		return Repair{Container: name}
	}
	if name := writerIdleOnlyIn(before, after); name != "" {
		return Repair{Container: name, Ends: true}
	}
	return Repair{}
}

// Exists reports whether the edit begins or ends a repair.
func (r Repair) Exists() bool { return r.Container != "" }

// writerIdleOnlyIn names a container that is idle and can write to a durable volume in spec, but is not idle in other.
func writerIdleOnlyIn(spec, other *corev1.PodSpec) string {
	for c := range Containers(spec) {
		if !WritesDurableVolume(spec, c) || !isIdle(c) {
			continue
		}
		same, _ := Find(other, c.Name)
		if (same != nil && !isIdle(same)) || (same == nil && !accompaniesServerEdit(c, spec, other)) {
			return c.Name
		}
	}
	return ""
}

// accompaniesServerEdit reports whether an idle container, which only spec has, runs beside a server that writes to a durable volume
// and differs in other. Such an edit is a release of that server, which must be able to go back.
func accompaniesServerEdit(idle *corev1.Container, spec, other *corev1.PodSpec) bool {
	return KindOf(spec, idle.Name) != KindInit && slices.ContainsFunc(spec.Containers, func(c corev1.Container) bool {
		same, _ := Find(other, c.Name)
		isServer := WritesDurableVolume(spec, &c) && !isIdle(&c)
		return isServer && (same == nil || WholeContainerHash(same) != WholeContainerHash(&c))
	})
}

var (
	shellName = regexp.MustCompile(`^(a|ba|da)?sh$`)
	// scriptOption is -c, alone or among other options, as in -ec.
	scriptOption = regexp.MustCompile(`^-[a-z]*c[a-z]*$`)
	commentLine  = regexp.MustCompile(`(?m)^\s*#.*$`)
	sleepTime    = regexp.MustCompile(`^(inf|infinity|[0-9.]+[smhd]?)$`)
)

// isIdle reports whether the command of a container only waits: it is sleep, tail -f /dev/null, or a script for sh -c that has only
// those commands, perhaps in a loop.
func isIdle(c *corev1.Container) bool {
	words := slices.Concat(c.Command, c.Args)
	if len(words) >= 3 && shellName.MatchString(path.Base(words[0])) && scriptOption.MatchString(words[1]) {
		script := words[2]
		if script == "--" && len(words) > 3 {
			script = words[3]
		}
		script = commentLine.ReplaceAllString(script, "")
		words = strings.FieldsFunc(script, func(r rune) bool { return strings.ContainsRune(" \t\r\n;&\"'", r) })
	}
	waits := false
	for _, word := range words {
		switch path.Base(word) {
		case "sleep":
			waits = true
		case "tail":
			waits = waits || slices.Contains(words, "/dev/null")
		default:
			if !isWordOfIdleScript(word) {
				return false
			}
		}
	}
	return waits
}

// isWordOfIdleScript reports whether a word does no work: it is an argument of sleep or tail, or belongs to a loop, to the shell's
// options or to the handling of a signal.
func isWordOfIdleScript(word string) bool {
	switch word {
	case "exec", "-f", "-F", "/dev/null",
		"while", "true", ":", "[", "]", "do", "done",
		"set", "-e", "-eu", "-ex", "-eux",
		"trap", "TERM", "INT", "SIGTERM", "SIGINT", "wait", "$!":
		return true
	}
	return sleepTime.MatchString(word)
}
