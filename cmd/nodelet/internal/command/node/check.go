package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"nodelet.dev/nodelet/cmd/nodelet/internal/cli"
	"nodelet.dev/nodelet/cmd/nodelet/internal/client"
	"nodelet.dev/nodelet/cmd/nodelet/internal/preflight"
	"nodelet.dev/nodelet/cmd/nodelet/internal/wrap"
	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/host/printable"
)

func checkCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "check",
		Short: "Check that this machine can run pods",
		Long: `Check the machine, the container runtime and the configuration, and suggest a fix for each
problem. The flags and environment are those of nodelet run. The command starts two trial sandboxes,
tests the pod network with packets that stay on the machine, and removes the sandboxes again.
It exits with 1 if a check fails; warnings do not affect the exit code.`,
		Example: `  sudo nodelet check
  sudo nodelet check -o json | jq '.[] | select(.status == "fail")'`,
		Args: cli.NoArgs,
	}
	cli.AddConfigFlags(cmd.Flags())
	out := cli.AddOutput(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		machine, err := preflight.LocalMachine("")
		if err != nil {
			return err
		}
		results := check(cmd.Context(), cmd, machine)
		if cmd.Context().Err() != nil { // the results would blame the machine
			return cli.WithExitCode(cli.ExitInterrupted, cli.ErrInterrupted)
		}
		if out.Structured() {
			err = out.Print(cmd.OutOrStdout(), results)
		} else {
			err = printCheck(cmd.OutOrStdout(), results, cli.UseColor(cmd.OutOrStdout()))
		}
		if failed := countStatus(results, preflight.Fail); failed > 0 && err == nil {
			return fmt.Errorf("%s failed", printable.Count(failed, "check"))
		}
		return err
	}
	return cmd
}

// check loads the configuration first, because most other checks depend on it.
func check(ctx context.Context, cmd *cobra.Command, machine preflight.Machine) []preflight.Result {
	l, err := cli.LoadConfig(cmd)
	if err != nil {
		return append(configFailures(err), preflight.Run(ctx, machine, nil)...)
	}
	results := append([]preflight.Result{configResult(&l)}, preflight.Run(ctx, machine, &l.Config)...)
	drainCtx, cancel := context.WithTimeout(ctx, client.GlanceTimeout)
	defer cancel()
	if state, err := cli.ClientFor(cmd).DrainState(drainCtx); err == nil && state.Drained {
		results = append(results, preflight.Result{
			Name: "drain", Status: preflight.Warn, Message: "the node is drained, so no pod runs", Fix: "run nodelet undrain",
		})
	}
	return results
}

const checkConfig = "config"

// configFailures returns a failed result for each configuration error.
func configFailures(err error) []preflight.Result {
	fix := "fix this and run the check again; checks that need the configuration were skipped"
	if cli.NeedsSudo(err, os.Geteuid()) {
		fix = "run with sudo"
	}
	errs, ok := errors.AsType[config.Errors](err)
	if !ok {
		return []preflight.Result{{Name: checkConfig, Status: preflight.Fail, Message: err.Error(), Fix: fix}}
	}
	results := make([]preflight.Result, 0, len(errs))
	for _, f := range errs {
		results = append(results, preflight.Result{Name: checkConfig, Status: preflight.Fail, Message: f.Error(), Fix: fix})
	}
	return results
}

// configResult lists the loaded configuration files, or warns about ignored settings.
func configResult(l *config.Loaded) preflight.Result {
	if list := cli.ConfigWarnings(l); len(list) > 0 {
		return preflight.Result{
			Name: checkConfig, Status: preflight.Warn, Message: strings.Join(list, "; "),
			Fix: "fix or remove it; nodelet config view --origin shows the effective configuration",
		}
	}
	message := "using the defaults"
	if files := configFiles(l); len(files) > 0 {
		message = strings.Join(files, ", ")
	}
	return preflight.Result{Name: checkConfig, Status: preflight.OK, Message: message}
}

// printCheck prints the results as a table with a summary.
func printCheck(w io.Writer, results []preflight.Result, color bool) error {
	nameWidth, width := 0, cli.WidthOf(w)
	for _, r := range results {
		nameWidth = max(nameWidth, len(r.Name))
	}
	var b strings.Builder
	for _, r := range results {
		label := fmt.Sprintf("%s  %-*s  ", formatStatus(r.Status, color), nameWidth, r.Name)
		indent := strings.Repeat(" ", len("warn  ")+nameWidth+len("  "))
		fmt.Fprintln(&b, wrap.Line(label, indent, strings.ReplaceAll(r.Message, "\n", " "), width))
		if r.Fix != "" {
			fmt.Fprintln(&b, wrap.Line("      fix: ", "           ", r.Fix, width))
		}
	}
	fmt.Fprintf(&b, "\n%s: %d ok, %d warn, %d fail\n", printable.Count(len(results), "check"),
		countStatus(results, preflight.OK), countStatus(results, preflight.Warn), countStatus(results, preflight.Fail))
	if slices.ContainsFunc(results, func(r preflight.Result) bool { return r.Changes != nil && r.Status != preflight.OK }) {
		b.WriteString("nodelet setup can fix this, and shows each change first\n")
	}
	_, err := io.WriteString(w, b.String())
	return err
}

// formatStatus pads a status to four columns and optionally colors it.
func formatStatus(s preflight.Status, color bool) string {
	text := fmt.Sprintf("%-4s", s)
	if !color {
		return text
	}
	code := map[preflight.Status]string{preflight.OK: "32", preflight.Warn: "33", preflight.Fail: "31"}[s]
	return "\x1b[" + code + "m" + text + "\x1b[0m"
}

func countStatus(results []preflight.Result, s preflight.Status) int {
	n := 0
	for _, r := range results {
		if r.Status == s {
			n++
		}
	}
	return n
}

// configFiles returns the files that contribute a value, drop-ins last.
func configFiles(l *config.Loaded) []string {
	var origins []config.Origin
	for _, o := range l.Origins {
		o.Line, o.Column = 0, 0
		if (o.Kind == config.FromFile || o.Kind == config.FromDropIn) && !slices.Contains(origins, o) {
			origins = append(origins, o)
		}
	}
	slices.SortFunc(origins, func(a, b config.Origin) int {
		return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Name, b.Name))
	})
	files := make([]string, 0, len(origins))
	for _, o := range origins {
		files = append(files, o.Name)
	}
	return files
}
