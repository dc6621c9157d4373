package fakecri

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"
)

// shell interprets a container's command or an exec command. It is not safe for concurrent use.
type shell struct {
	process *Process
	killed  <-chan struct{} // closed when the container is killed or the exec times out
	sigterm <-chan struct{} // closed on SIGTERM; nil once handled, and for an exec
	init    bool
	stdout  func(string)
	stderr  func(string)
	stdin   *input
	pty     *terminal         // nil without a TTY
	vars    map[string]string // shell variables

	trap        *string // the SIGTERM handler; nil for the default, "" to ignore the signal
	trapPending bool    // the trap is deferred until the foreground command exits
	exiting     bool
	code        int
	background  []time.Time // when background sleeps end
}

const forever = 100 * 365 * 24 * time.Hour

// supportedCommands returns the base names of the supported commands.
func supportedCommands() []string {
	return []string{
		"sh", "hold", "sleep", "true", "false", ":", "echo", "cat", "touch", "rm", "test", "[", "exit", "trap", "wait", "date",
		"hostname", "oom", "exec", "pause", "env", "top", "ls", "pgrep", "stty", "nc", "httpd", "wget",
	}
}

// checkExecutable returns the error that a runtime reports for an empty or unknown executable.
func checkExecutable(command []string) error {
	if command[0] == "" {
		return errNoCommand
	}
	if !slices.Contains(supportedCommands(), path.Base(command[0])) {
		return fmt.Errorf("exec: %q: executable file not found in $PATH", command[0])
	}
	return nil
}

// interpret is the Program of containers that Options.Programs does not override.
func interpret(_ context.Context, p *Process) int {
	sh := &shell{
		process: p, killed: p.killed, sigterm: p.terminated, init: p.Init, stdout: p.Stdout, stderr: p.Stderr,
		stdin: p.stdin, pty: p.pty, vars: map[string]string{},
	}
	code := sh.run(p.Command)
	if sh.exiting {
		return sh.code
	}
	return code
}

// run executes one simple command and returns its exit code; check exiting afterwards.
func (sh *shell) run(words []string) int {
	if len(words) == 0 {
		return 0
	}
	args := words[1:]
	switch path.Base(words[0]) {
	case "true", ":":
		return 0
	case "false":
		return 1
	case "sh":
		return sh.runShell(args)
	case "exec":
		sh.exit(sh.run(args))
		return sh.code
	case "exit":
		sh.exit(parseExitCode(args))
		return sh.code
	case "sleep":
		return sh.sleep(args)
	case "pause", "top":
		return sh.untilTERM()
	case "wait":
		return sh.wait()
	case "trap":
		return sh.setTrap(args)
	case "read":
		return sh.readBuiltin(args)
	case "nc":
		return sh.runEchoServer(args)
	case "hold": // reports the given memory usage until SIGTERM
		return sh.hold(args)
	case "oom":
		sh.process.OutOfMemory()
		sh.exit(killedCode)
		return killedCode
	default:
		return sh.runTool(path.Base(words[0]), args)
	}
}

func (sh *shell) runTool(name string, args []string) int {
	switch name {
	case "echo":
		if len(args) > 0 && args[0] == "-n" {
			sh.stdout(strings.Join(args[1:], " "))
			return 0
		}
		sh.stdout(strings.Join(args, " ") + "\n")
		return 0
	case "stty": // only `stty size` is supported
		if sh.pty == nil {
			sh.stderr("stty: standard input: Not a tty\n")
			return 1
		}
		sh.stdout(sh.pty.rowsAndColumns())
		return 0
	case "httpd":
		return sh.httpd(args)
	case "wget":
		return sh.wget(args)
	case "pgrep":
		return 1 // an exec command sees no other processes
	case "date":
		sh.stdout(time.Now().UTC().Format(time.RFC3339) + "\n")
		return 0
	case "hostname":
		sh.stdout(sh.process.hostname + "\n")
		return 0
	case "env":
		for _, key := range sortedKeys(sh.process.Env) {
			sh.stdout(key + "=" + sh.process.Env[key] + "\n")
		}
		return 0
	default:
		return sh.runFileTool(name, args)
	}
}

func (sh *shell) runFileTool(name string, args []string) int {
	switch name {
	case "ls":
		return sh.ls(args)
	case "cat":
		return sh.cat(args)
	case "touch":
		return sh.each("touch", args, func(file string) error { return sh.process.files.write(file, "", true) })
	case "rm":
		return sh.each("rm", slices.DeleteFunc(slices.Clone(args), func(arg string) bool { return arg == "-f" }), sh.process.files.remove)
	case "test", "[":
		return sh.test(args)
	default:
		sh.stderr("sh: " + name + ": not found\n")
		return 127
	}
}

// each applies do to each file, prints errors to stderr and returns the exit code.
func (sh *shell) each(tool string, files []string, do func(string) error) int {
	code := 0
	for _, file := range files {
		if err := do(file); err != nil {
			sh.stderr(tool + ": " + file + ": " + err.Error() + "\n")
			code = 1
		}
	}
	return code
}

// untilTERM waits for SIGTERM and exits with 0, even as PID 1.
func (sh *shell) untilTERM() int {
	action := "exit 0"
	sh.trap = &action
	return sh.pause(forever, true)
}

func (sh *shell) hold(args []string) int {
	bytes, err := strconv.ParseInt(strings.Join(args, ""), 10, 64)
	if err != nil {
		sh.stderr("usage: hold BYTES\n")
		return 2
	}
	sh.process.SetMemoryUsage(bytes)
	return sh.untilTERM()
}

func (sh *shell) ls(args []string) int {
	args = slices.DeleteFunc(slices.Clone(args), func(arg string) bool { return strings.HasPrefix(arg, "-") })
	for _, file := range args {
		entries := sh.process.files.list(file)
		for _, name := range entries {
			sh.stdout(name + "\n")
		}
		if len(entries) == 0 {
			sh.stderr("ls: " + file + ": No such file or directory\n")
			return 1
		}
	}
	return 0
}

func (sh *shell) cat(args []string) int {
	if len(args) == 0 {
		return sh.copyInput()
	}
	for _, file := range args {
		content, found := sh.process.files.read(file)
		if !found {
			sh.stderr("cat: can't open '" + file + "': No such file or directory\n")
			return 1
		}
		sh.stdout(content)
	}
	return 0
}

func (sh *shell) test(args []string) int {
	args = slices.DeleteFunc(slices.Clone(args), func(arg string) bool { return arg == "]" })
	var ok bool
	switch {
	case len(args) == 2 && (args[0] == "-f" || args[0] == "-e"):
		ok = sh.process.files.exists(args[1])
	case len(args) == 3 && args[0] == "!" && (args[1] == "-f" || args[1] == "-e"):
		ok = !sh.process.files.exists(args[2])
	case len(args) == 3 && args[1] == "=":
		ok = args[0] == args[2]
	case len(args) == 3 && args[1] == "!=":
		ok = args[0] != args[2]
	default:
		sh.stderr("sh: test: the fake shell does not support these operands\n")
		return 2
	}
	if ok {
		return 0
	}
	return 1
}

func (sh *shell) runShell(args []string) int {
	if len(args) == 0 {
		return sh.runInput()
	}
	if len(args) < 2 || args[0] != "-c" {
		sh.stderr("sh: the fake shell takes only -c and a script\n")
		return 2
	}
	steps, err := parseScript(args[1])
	if err != nil {
		sh.stderr("sh: " + err.Error() + "\n")
		return 2
	}
	return sh.runSteps(steps)
}

func (sh *shell) runSteps(steps []step) int {
	code := 0
	for _, s := range steps {
		if s.connector == "&&" && code != 0 || s.connector == "||" && code == 0 {
			continue
		}
		code = sh.runStep(s)
		if sh.exiting {
			return sh.code
		}
	}
	return code
}

func (sh *shell) runStep(s step) int {
	switch s.kind {
	case loopStep:
		for !sh.exiting {
			if sh.runSteps(s.condition) != 0 {
				return 0
			}
			sh.runSteps(s.body)
			// A loop without anything that blocks would never see a signal.
			if !sh.exiting {
				sh.pause(time.Millisecond, false)
			}
		}
		return sh.code
	case branchStep:
		if sh.runSteps(s.condition) == 0 {
			return sh.runSteps(s.body)
		}
		return sh.runSteps(s.otherwise)
	case simpleStep:
	}
	words := make([]string, len(s.words))
	for i, word := range s.words {
		words[i] = strings.ReplaceAll(os.Expand(word, sh.variable), literalDollar, "$")
	}
	if s.background {
		return sh.startBackground(words)
	}
	before := sh.stdout
	defer func() { sh.stdout = before }()
	switch {
	case s.redirect == "&2":
		sh.stdout = sh.stderr
	case s.redirect != "":
		if err := sh.process.files.write(s.redirect, "", s.appending); err != nil {
			sh.stderr("sh: can't create " + s.redirect + ": " + err.Error() + "\n")
			return 1
		}
		// A full disk loses text in a real shell too.
		sh.stdout = func(text string) { _ = sh.process.files.write(s.redirect, text, true) }
	}
	return sh.run(words)
}

func (sh *shell) variable(name string) string {
	if value, found := sh.vars[name]; found {
		return value
	}
	return sh.process.Env[name]
}

func (sh *shell) startBackground(words []string) int {
	if len(words) == 0 || path.Base(words[0]) != "sleep" {
		sh.stderr("sh: the fake shell can only sleep in the background\n")
		return 2
	}
	d, err := duration(words[1:])
	if err != nil {
		sh.stderr("sleep: " + err.Error() + "\n")
		return 1
	}
	sh.background = append(sh.background, time.Now().Add(d))
	return 0
}

func (sh *shell) wait() int {
	for len(sh.background) > 0 && !sh.exiting {
		latest := slices.MaxFunc(sh.background, time.Time.Compare)
		if code := sh.pause(time.Until(latest), true); code != 0 {
			return code
		}
		sh.background = nil
	}
	return 0
}

func (sh *shell) setTrap(args []string) int {
	if len(args) < 2 {
		sh.stderr("sh: trap: the fake shell needs an action and a signal\n")
		return 2
	}
	action := args[0]
	for _, signal := range args[1:] {
		signal = strings.TrimPrefix(signal, "SIG")
		if signal == sh.process.StopSignal || signal == "15" && sh.process.StopSignal == "TERM" {
			sh.trap = &action
			if action == "-" {
				sh.trap = nil
			}
		}
	}
	return 0
}

func (sh *shell) sleep(args []string) int {
	d, err := duration(args)
	if err != nil {
		sh.stderr("sleep: " + err.Error() + "\n")
		return 1
	}
	return sh.pause(d, false)
}

// pause sleeps for d. A trap runs immediately if interruptible is set, and otherwise after the sleep.
func (sh *shell) pause(d time.Duration, interruptible bool) int {
	timer := time.NewTimer(d)
	defer timer.Stop()
	for {
		select {
		case <-timer.C:
			if sh.trapPending {
				sh.trapPending = false
				sh.runTrap()
			}
			return 0
		case <-sh.killed:
			sh.exit(killedCode)
			return killedCode
		case <-sh.sigterm:
			if code, interrupted := sh.handleTERM(interruptible); interrupted {
				return code
			}
		}
	}
}

// handleTERM handles a SIGTERM that arrives while the shell is blocked, and reports whether it interrupts the wait.
func (sh *shell) handleTERM(interruptible bool) (code int, interrupted bool) {
	sh.sigterm = nil
	switch {
	case sh.trap == nil && sh.init, sh.trap != nil && *sh.trap == "":
		return 0, false
	case sh.trap == nil:
		sh.exit(terminatedCode)
		return terminatedCode, true
	case interruptible:
		sh.runTrap()
		return terminatedCode, true
	}
	sh.trapPending = true
	return 0, false
}

func (sh *shell) runTrap() {
	steps, err := parseScript(*sh.trap)
	if err != nil {
		sh.stderr("sh: " + err.Error() + "\n")
		return
	}
	sh.runSteps(steps)
}

func (sh *shell) exit(code int) {
	if !sh.exiting {
		sh.exiting, sh.code = true, code
	}
}

func parseExitCode(args []string) int {
	if len(args) == 0 {
		return 0
	}
	code, err := strconv.Atoi(args[0])
	if err != nil {
		return 2
	}
	return code & 0xff
}

func duration(args []string) (time.Duration, error) {
	if len(args) != 1 {
		return 0, errors.New("the fake sleep takes one duration")
	}
	if args[0] == "infinity" || args[0] == "inf" {
		return forever, nil
	}
	if seconds, err := strconv.ParseFloat(args[0], 64); err == nil && seconds >= 0 {
		return time.Duration(seconds * float64(time.Second)), nil
	}
	if d, err := time.ParseDuration(args[0]); err == nil && d >= 0 {
		return d, nil
	}
	return 0, fmt.Errorf("invalid number '%s'", args[0])
}
