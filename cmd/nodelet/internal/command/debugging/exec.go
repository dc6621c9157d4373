package debugging

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/util/exec"

	"nodelet.dev/nodelet/cmd/nodelet/internal/cli"
	"nodelet.dev/nodelet/cmd/nodelet/internal/stream"
	"nodelet.dev/nodelet/cmd/nodelet/internal/target"
	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/telemetry/logging"
)

// sessionFlags are the flags that exec and debug share.
type sessionFlags struct {
	connectFlags

	container         string
	stdin, tty, quiet bool
}

func (f *sessionFlags) add(cmd *cobra.Command, containerUsage string) {
	flags := cmd.Flags()
	flags.StringVarP(&f.container, "container", "c", "", containerUsage)
	flags.BoolVarP(&f.stdin, "stdin", "i", false, "pass standard input to the container")
	flags.BoolVarP(&f.tty, "tty", "t", false, "allocate a terminal; needs -i")
	flags.BoolVarP(&f.quiet, "quiet", "q", false, "print only the container's output")
	f.connectFlags.add(cmd)
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if before, _ := cli.SplitAtDash(cmd, args); len(before) > target.ArgCount(before) {
			return cli.UsageError(cmd, "unexpected argument %q: put the command last, after --", before[target.ArgCount(before)])
		}
		return nil
	}
}

// CheckMissingDash detects an exec or debug line that lacks "--", and shows the corrected line. It runs before flag
// parsing, which would misread the flags of the container's command.
func CheckMissingDash(cmd *cobra.Command, args []string) error {
	commandFollowsTarget := strings.Contains(cmd.Use, "TARGET") && strings.Contains(cmd.Use, "-- COMMAND")
	if !commandFollowsTarget || slices.Contains(args, "--") {
		return nil
	}
	words, seen := make([]string, len(args)), map[string]bool{}
	for i, arg := range args {
		words[i] = printable.ShellWord(arg)
	}
	for i := range args {
		err := cmd.Flags().ParseAll(args[:i+1], func(f *pflag.Flag, _ string) error {
			seen[f.Name] = true
			return nil
		})
		positional := cmd.Flags().Args()
		startsCommand := len(positional) > target.ArgCount(positional) || seen["selector"] && len(positional) > 0
		if err != nil || !startsCommand {
			continue
		}
		if cmd.Flag("image") != nil && !seen["image"] { // the corrected line would lack a required flag
			return cli.UsageError(cmd, "put --image and the other flags first, then -- and the command")
		}
		line := strings.Join(slices.Insert(words, i, "--"), " ")
		return cli.WithExitCode(cli.ExitUsage, fmt.Errorf("put -- before the command: %s %s", cmd.CommandPath(), line))
	}
	return nil
}

// missingProgramError replaces the runtime's lengthy error for a program that the image lacks.
func missingProgramError(p *corev1.Pod, container, program string) error {
	advice := "bring your own tools"
	if slices.Contains([]string{"bash", "zsh", "ash", "fish"}, path.Base(program)) {
		advice = "try sh, or " + advice
	}
	return fmt.Errorf("%q is not in container %s; %s: nodelet debug -it %s/%s --image busybox --target %[2]s",
		program, container, advice, p.Namespace, p.Name)
}

// printNote prints a line that --quiet suppresses.
func (f *sessionFlags) printNote(cmd *cobra.Command, text string) {
	if !f.quiet && text != "" {
		cli.PrintSentence(cmd.ErrOrStderr(), text)
	}
}

// session connects the command's streams without the filter for control characters.
func (f *sessionFlags) session(cmd *cobra.Command) stream.Session {
	s := stream.Session{
		Agent: cli.ClientFor(cmd).Transport, Stdout: logging.Unwrap(cmd.OutOrStdout()), Stderr: logging.Unwrap(cmd.ErrOrStderr()),
	}
	if f.stdin {
		s.Stdin = cmd.InOrStdin()
	}
	if f.tty {
		if s.Terminal = stream.TerminalOf(s.Stdin); s.Terminal == nil {
			f.printNote(cmd, "Warning: -t has no effect unless -i is given and standard input is a terminal")
		}
	}
	return s
}

// sessionError maps a session error to this program's exit code.
func sessionError(ctx context.Context, err error) error {
	if exit, is := errors.AsType[exec.CodeExitError](err); is {
		return cli.WithExitCode(exit.Code, err)
	}
	if err != nil && ctx.Err() != nil {
		return cli.WithExitCode(cli.ExitInterrupted, cli.ErrInterrupted)
	}
	return err
}

func execCommand() *cobra.Command {
	var f sessionFlags
	cmd := &cobra.Command{
		Use:   "exec TARGET -- COMMAND [ARG...]",
		Short: "Run a command in a container",
		Long: `Run a command in a container and exit with its exit code. Of several pods, a ready one is chosen.
For an image without a shell, use nodelet debug.`,
		Example: `  nodelet exec -it web -- sh
  nodelet exec deploy/web -c app -- env
  nodelet exec -i svc/db -n shop -- psql < dump.sql`,
	}
	f.add(cmd, "container name, if the pod has several")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		args, command := cli.SplitAtDash(cmd, args)
		if len(command) == 0 {
			return cli.UsageError(cmd, "no command specified: put it after --, as in nodelet exec -it POD -- sh")
		}
		_, p, err := f.pickPod(cmd, args)
		if err != nil {
			return sessionError(cmd.Context(), err)
		}
		container, note, err := target.Container(p, f.container)
		if err != nil {
			return err
		}
		f.printNote(cmd, note)
		err = f.session(cmd).Exec(cmd.Context(), p, container, command)
		if stream.IsMissingProgram(err) {
			err = missingProgramError(p, container, command[0])
		}
		return sessionError(cmd.Context(), err)
	}
	return cmd
}
