package repair

import (
	"path"
	"regexp"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
)

// This file recognizes a container that only waits. It accepts a small part of the shell's language, in which a script can neither
// run another program nor write a file. Any other syntax counts as work.

var (
	shellName = regexp.MustCompile(`^(a|ba|da)?sh$`)
	// scriptOption is -c, alone or among other options, as in -ec.
	scriptOption = regexp.MustCompile(`^-[a-z]*c[a-z]*$`)
)

// isIdle reports whether the command of a container only waits: it is sleep, tail -f /dev/null, a shell that waits for input, or a
// script for sh -c that waits and does no work.
func isIdle(c *corev1.Container) bool {
	words := slices.Concat(c.Command, c.Args)
	switch {
	case len(words) == 0 || !shellName.MatchString(path.Base(words[0])):
		return isWaitCommand(words)
	case len(words) == 1:
		return c.Stdin
	case len(words) == 2 || !scriptOption.MatchString(words[1]):
		return false
	}
	script := words[2]
	if script == "--" && len(words) > 3 {
		script = words[3]
	}
	// Before the shell reads the script, Kubernetes replaces $(NAME) with a variable, even in quotes, and $$ with $.
	return !mayReferToEnv(c, script) && isIdleScript(strings.ReplaceAll(script, "$$", "$"))
}

func mayReferToEnv(c *corev1.Container, script string) bool {
	isReferenced := func(v corev1.EnvVar) bool { return strings.Contains(script, "$("+v.Name+")") }
	return slices.ContainsFunc(c.Env, isReferenced) || len(c.EnvFrom) > 0 && strings.Contains(script, "$(")
}

// isIdleScript reports whether a script does no work, and waits before any exit.
func isIdleScript(script string) bool {
	commands, ok := splitScript(script)
	firstWait := slices.IndexFunc(commands, isWaitCommand)
	if !ok || firstWait < 0 || slices.ContainsFunc(commands, doesWork) {
		return false
	}
	return !slices.ContainsFunc(commands[:firstWait], func(words []string) bool { return words[0] == "exit" })
}

var (
	waitProgram  = regexp.MustCompile(`^(?:/(?:[\w.+-]+/)*)?(sleep|tail)$`)
	sleepTime    = regexp.MustCompile(`^(inf|infinity|[0-9.]+[smhd]?)$`)
	tailArg      = regexp.MustCompile(`^(-f|-F|/dev/null)$`)
	signalName   = regexp.MustCompile(`^[A-Z0-9]+$`)
	constantTest = regexp.MustCompile(`^([0-9]+|true|:|\])$`)
	shellOption  = regexp.MustCompile(`^-[eux]+$`)
	lastJob      = regexp.MustCompile(`^"?\$!"?$`)
	exitCode     = regexp.MustCompile(`^([0-9]+|\$\?)$`)
)

// isWaitCommand reports whether a command is sleep or tail -f /dev/null.
func isWaitCommand(words []string) bool {
	if len(words) > 0 && words[0] == "exec" {
		words = words[1:]
	}
	if len(words) == 0 || !waitProgram.MatchString(words[0]) {
		return false
	}
	if path.Base(words[0]) == "tail" {
		return slices.Contains(words, "/dev/null") && allMatch(words[1:], tailArg)
	}
	return allMatch(words[1:], sleepTime)
}

// doesWork reports whether a command of [splitScript] may do more than wait, print, loop, exit or handle a signal.
func doesWork(words []string) bool {
	switch args := words[1:]; words[0] {
	case "echo", "/bin/echo", "/usr/bin/echo", "true", ":":
		return false
	case "[": // in bash, the test -v can run a command
		return !allMatch(args, constantTest)
	case "set":
		return !allMatch(args, shellOption)
	case "wait":
		return !allMatch(args, lastJob)
	case "exit":
		return !allMatch(args, exitCode)
	case "trap":
		return len(args) == 0 || handlerDoesWork(args[0]) || !allMatch(args[1:], signalName)
	}
	return !isWaitCommand(words)
}

func handlerDoesWork(handler string) bool {
	commands, ok := splitScript(handler)
	return !ok || slices.ContainsFunc(commands, doesWork)
}

func allMatch(words []string, pattern *regexp.Regexp) bool {
	return !slices.ContainsFunc(words, func(word string) bool { return !pattern.MatchString(word) })
}

// The parts of a word. \x60 is the backquote.
const (
	variablePattern     = `\$(?:[\w!?#@*]|\{\w+\})` // in bash, other forms of ${...} can run a command
	escapePattern       = `\\(?s:.)`
	singleQuotedPattern = `'[^']*'`
	doubleQuotedPattern = `"(?:[^"\\$\x60]|\$ |` + escapePattern + `|` + variablePattern + `)*"`
	unquotedPattern     = `[^\s;&|<>()'"\\$\x60]|` + escapePattern + `|` + variablePattern
)

var (
	// scriptToken matches a blank or a comment, the end of a command as group 1, or a word as group 2. It matches no redirection, pipe,
	// subshell or command substitution.
	scriptToken = regexp.MustCompile(`^(?:[ \t]+|\\\n|#.*|([;&\n]|\|\|)|` +
		`((?:` + singleQuotedPattern + `|` + doubleQuotedPattern + `|` + unquotedPattern + `)+))`)
	quotedLiteral = regexp.MustCompile(`^(?:` + singleQuotedPattern + `|"[^"\\$]*")$`)
)

// splitScript returns the words of each command of a script, without the keywords of while loops. No command is empty. ok is false
// if the script has syntax that [scriptToken] does not match. A word loses its quotes only if they enclose all of it, and the shell
// expands nothing in it.
func splitScript(script string) (commands [][]string, ok bool) {
	var words []string
	for rest := script + "\n"; rest != ""; {
		token := scriptToken.FindStringSubmatch(rest)
		if token == nil {
			return nil, false
		}
		rest = rest[len(token[0]):]
		switch end, word := token[1], token[2]; {
		case end != "" && len(words) > 0:
			commands, words = append(commands, words), nil
		case word == "":
		case len(words) == 0 && slices.Contains([]string{"while", "do", "done"}, word):
		case quotedLiteral.MatchString(word):
			words = append(words, word[1:len(word)-1])
		default:
			words = append(words, word)
		}
	}
	return commands, len(words) == 0
}
