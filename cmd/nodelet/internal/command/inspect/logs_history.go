package inspect

import (
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"nodelet.dev/nodelet/cmd/nodelet/internal/cli"
	"nodelet.dev/nodelet/cmd/nodelet/internal/target"
	"nodelet.dev/nodelet/internal/apis/agentapi"
)

// printHistory implements logs --history.
func (f *logFlags) printHistory(cmd *cobra.Command, q target.Query) error {
	switch {
	case f.follow || f.previous || f.printer.Prefix:
		return cli.UsageError(cmd, "--history cannot be combined with --follow, --previous or --prefix")
	case !q.IsPod() && !q.IsWorkload() && !q.IsSidecarSet():
		return cli.UsageError(cmd, "--history needs the name of a pod, a workload or an application")
	}
	c := cli.ClientFor(cmd)
	// A name means the same as without --history. If it names nothing now, the agent looks for it in the kept logs.
	if t, err := c.Resolve(cmd.Context(), q); err == nil {
		q = t.Query
	} else if !target.IsNotFound(err) {
		return err
	} else if q.KindOmitted {
		q.Kind = ""
	}
	if q.IsSidecarSet() {
		return cli.UsageError(cmd, "the logs of a sidecar belong to its pod: name the pod or its workload, and the sidecar with --container")
	}
	request := agentapi.LogHistoryRequest{Kind: q.Kind, Namespace: q.Namespace, Name: q.Name, Options: f.printer.Request.Options}
	request.Options.Container = f.printer.Container
	body, err := c.LogHistory(cmd.Context(), request)
	if err != nil {
		return err
	}
	_, err = io.Copy(cmd.OutOrStdout(), body)
	if err = errors.Join(err, body.Close()); err != nil {
		return fmt.Errorf("cannot read the logs: %w", err)
	}
	return nil
}

// withHistoryHint mentions --history in the error for a target that does not exist.
func withHistoryHint(q target.Query, err error) error {
	if target.IsNotFound(err) && (q.IsPod() || q.IsWorkload()) {
		return fmt.Errorf("%w\nIf it was deleted, --history may still show its logs", err)
	}
	return err
}
