package repair

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
)

var idleScripts = []string{
	"exec sleep inf", "while true; do sleep 30; done", "while :\ndo\n  sleep 0.5\ndone\n", "while sleep 1h; do :; done",
	"tail -F /dev/null", `sleep "3600"`, "sleep \\\n  infinity",
	"#!/bin/sh\n  # repair the index\nset -eu\nsleep infinity\n", "sleep infinity # don't run $(server) > log",

	"trap : TERM INT; sleep infinity & wait", "trap '' TERM; sleep 1d", "trap exit TERM; sleep 1d & wait $!",
	"trap 'exit 0' TERM; sleep infinity & wait", `trap "echo 'bye; now'; exit 143" SIGTERM 2; sleep 1d & wait "$!"`,
	"sleep 12; exit 1", "sleep 1d || exit $?",

	"echo maintenance; sleep infinity", "echo && /bin/echo -n run server now && exec tail -f /dev/null",
	"while true; do echo waiting; sleep 60; done", `echo "repair; then run server"; sleep 1d`, `echo 'a > b | c < d & (e)'; sleep 1d`,
	`echo "step #1"; sleep 1d`, "echo step#1; sleep 1d", `echo "don't \"exit\""; sleep 1d`, `echo a\;b \> c; sleep 1d`,
	"echo 'two\nlines'; sleep 1d", `echo $HOME "${HOSTNAME}: $ fsck"; sleep 1d`, "echo 'run $(server) or `server`'; sleep 1d",
}

var workingScripts = []string{
	// These scripts do not wait.
	"", "exit 1", "echo sleep", `echo "a; sleep 5"`, "echo a # ; sleep 5", "echo tail -f /dev/null", "exit 1; sleep 5",
	"trap 'sleep 5' TERM", "exec echo a; sleep 5", "echo 'a; sleep 5", "sleep 5 \\",

	// These scripts can run another program.
	"sleep 5; exec server", "sleep 5 && server", "sleep 5 || server", "# sleep 5\nserver", "set -e; sleep 5; server",
	"server & tail -f /dev/null", "while true; do backup; sleep 1d; done", "while server; do sleep 1; done", "sleep 5; sh",
	"sleep $(migrate)", "echo $(migrate); sleep 5", `echo "$(migrate)"; sleep 5`, "echo `migrate`; sleep 5", "echo \"`migrate`\"; sleep 5",
	`echo "'$(migrate)'"; sleep 5`, "echo \"$\\\n(migrate)\"; sleep 5", `echo "$$(migrate)"; sleep 5`, "echo <(migrate); sleep 5",
	`echo "${A:-$(migrate)}"; sleep 5`, `echo "${A@P}"; sleep 5`, `echo "$${A@P}"; sleep 5`, "echo $[A]; sleep 5",
	`sleep 5; echo $'\''; server; echo \'`, "sleep 5; echo migrate | sh", "sleep 5; echo a & server", "sleep 5; echo a\nserver",
	`sleep 5; echo "#"; server`, "sleep 5; echo a#; server", "sleep 5; echo $#; server", "sleep 5; echo a\\\n#; server",
	"sleep 5; echo \"\n#\"; server", "sleep 5 # \\\nserver", `sleep 5; echo \"; server; echo \"`, `sleep 5; echo '\'; server; echo '\'`,
	"trap server EXIT; sleep 5", "trap 'echo a; server' TERM; sleep 5", `trap "echo $A" TERM; sleep 5`, `trap echo\ a\;server 0; sleep 5`,
	`trap "echo "'; server' 0; sleep 5`, "sleep 5; [ -v 'a[$(migrate)]' ]", "sleep 5; $SERVER", "sleep 5; ./echo", "A=/bin/sleep 5",
	"sleep 5; 'while' true", "sleep 5; 'echo a'", "echo() (server); echo; sleep 5",

	// These scripts redirect.
	"sleep 1 > /data/file", "echo a > /data/file; sleep 5", "echo a>>/data/file; sleep 5", "echo a &>/data/file; sleep 5",
	"echo a < /data/file; sleep 5", "echo a >&2; sleep 5", ": > /data/file; sleep 5", "trap 'echo a > /data/file' TERM; sleep 5",
	"while true; do echo a; sleep 5; done > /data/file",
}

func isIdleWithScript(script string) bool {
	return isIdle(&corev1.Container{Command: []string{"/bin/sh", "-c", script}})
}

func TestScriptIsIdleIfItWaitsAndDoesNoWork(t *testing.T) {
	for _, script := range idleScripts {
		assert.True(t, isIdleWithScript(script), "%q", script)
	}
	for _, script := range workingScripts {
		assert.False(t, isIdleWithScript(script), "%q", script)
	}
}

func TestCommandIsIdleIfItOnlyWaits(t *testing.T) {
	for want, commands := range map[bool][][]string{
		true: {
			{"sleep", "infinity"},
			{"/bin/sleep", "3600"},
			{"sleep", "1d"},
			{"tail", "-f", "/dev/null"},
			{"/bin/sh", "-c", "echo maintenance; sleep 1d"},
			{"bash", "-ec", "--", "while [ 1 ]; do sleep 5; done;"},
		},
		false: {
			nil,
			{"server"},
			{"true"},
			{"sh", "-c"},
			{"sh", "start.sh"},
			{"sh", "start.sh", "sleep"},
			{"sh", "-c", "server"},
			{"server", "sleep"},
			{"echo", "sleep", "1"},
			{"tail", "-F", "app.log"},
			{"tail", "-f"},
		},
	} {
		for _, words := range commands {
			for split := range len(words) + 1 {
				for _, stdin := range []bool{false, true} {
					assert.Equal(t, want, isIdle(&corev1.Container{Command: words[:split], Args: words[split:], Stdin: stdin}), "%q", words)
				}
			}
		}
	}
}

func TestBareShellIsIdleWithStdin(t *testing.T) {
	for _, c := range []corev1.Container{{Command: []string{"sh"}}, {Command: []string{"/bin/bash"}}, {Args: []string{"sh"}}} {
		for _, c.TTY = range []bool{false, true} {
			for _, c.Stdin = range []bool{false, true} {
				assert.Equal(t, c.Stdin, isIdle(&c), "%q %q, tty %t", c.Command, c.Args, c.TTY)
			}
		}
	}
}

func TestScriptIsNotIdleIfKubernetesInsertsAVariable(t *testing.T) {
	command := []string{"sh", "-c", "echo '$(TEXT)'; sleep 1d"}
	assert.True(t, isIdle(&corev1.Container{Command: command, Env: []corev1.EnvVar{{Name: "OTHER"}}}))
	assert.False(t, isIdle(&corev1.Container{Command: command, Env: []corev1.EnvVar{{Name: "TEXT", Value: "'; server; echo '"}}}))
	assert.False(t, isIdle(&corev1.Container{Command: command, EnvFrom: []corev1.EnvFromSource{{}}}))
}

func FuzzIdleScript(f *testing.F) {
	for _, script := range append(idleScripts, workingScripts...) {
		f.Add(script)
	}
	f.Fuzz(func(t *testing.T, text string) {
		quoted := "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
		require.True(t, isIdleWithScript("echo "+quoted+"; sleep 1"), "a quoted message does no work")
		require.False(t, isIdleWithScript("echo "+quoted), "a quoted message does not wait")
		for _, work := range []string{"server", "echo a > file", "echo $(server)", "echo `server`", "echo a | sh"} {
			require.False(t, isIdleWithScript(text+"\n\n"+work), "no text hides a last line that does work")
			require.False(t, isIdleWithScript(work+"\n"+text), "no text hides a first line that does work")
		}
		if !isIdleWithScript(text) {
			return
		}
		require.True(t, isIdleWithScript(text+"\necho a; exit"))
		if !strings.ContainsAny(text, `'"\#`) {
			require.NotRegexp(t, "[<>()`]|(^|[^|])[|]([^|]|$)", text, "only quotes and comments make those characters harmless")
		}
	})
}
