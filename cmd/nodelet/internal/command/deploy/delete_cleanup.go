package deploy

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/cmd/nodelet/internal/cli"
	"nodelet.dev/nodelet/cmd/nodelet/internal/client"
	"nodelet.dev/nodelet/internal/agent"
	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/claims"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/host/printable"
)

// forgetTimeout limits the wait for the agent to notice that a workload's manifest was deleted.
const forgetTimeout = 30 * time.Second

// afterDelete drops the stored state of deleted workloads, and prints which volume data is retained. A workload that apply has
// pruned keeps its revisions, because an undo may bring it back.
func afterDelete(cmd *cobra.Command, deleted []objects.Object) error {
	for _, o := range deleted {
		key := workloadKeyOf(o)
		if key.Kind == "Job" || cmd.Name() == "delete" && apis.TemplateOf(o) != nil && key.Kind != "CronJob" {
			if _, err := forgetWorkload(cmd, key); err != nil {
				return err
			}
		}
	}
	return printRetainedData(cmd, deleted)
}

// workloadKeyOf returns the key under which the agent runs an object. A Pod that is a hook runs as a Job.
func workloadKeyOf(o objects.Object) apps.Key {
	key := objects.RefOf(o)
	if key.Kind == apis.KindPod && apis.IsHook(o.GetAnnotations()) {
		key.Kind = "Job"
	}
	return key
}

// printRetainedData prints the paths of the data that deleted objects leave behind.
func printRetainedData(cmd *cobra.Command, deleted []objects.Object) error {
	out, hasClaims := cmd.OutOrStdout(), false
	for _, o := range deleted {
		switch o := o.(type) {
		case *corev1.PersistentVolume:
			fmt.Fprintf(out, "kept the files of persistentvolume/%s in %s\n", o.Name, printable.Line(claims.VolumeOf(o).Path))
		case *corev1.PersistentVolumeClaim:
			hasClaims = true
		case *appsv1.StatefulSet:
			hasClaims = hasClaims || len(o.Spec.VolumeClaimTemplates) > 0
		}
	}
	if !hasClaims {
		return nil
	}
	list, err := cli.ClientFor(cmd).Claims(cmd.Context(), false)
	if err != nil {
		fmt.Fprintln(out, "kept the data of all claims; nodelet claims lists them when the agent is running")
	}
	for i := range list.Items {
		if c := &list.Items[i]; c.Path != "" && slices.ContainsFunc(deleted, func(o objects.Object) bool { return declaresClaim(o, c) }) {
			if _, err := os.Stat(c.Path); filepath.IsAbs(c.Path) && errors.Is(err, fs.ErrNotExist) { // moved to a renamed claim
				continue
			}
			fmt.Fprintf(out, "kept the data of claim %s/%s in %s; see nodelet claims\n", c.Namespace, c.Name, printable.Line(c.Path))
		}
	}
	return nil
}

// declaresClaim reports whether an object is a claim, or the StatefulSet that created it at any scale.
func declaresClaim(o objects.Object, c *agentapi.ClaimState) bool {
	switch o := o.(type) {
	case *corev1.PersistentVolumeClaim:
		return o.Namespace == c.Namespace && o.Name == c.Name
	case *appsv1.StatefulSet:
		ordinal, err := strconv.Atoi(c.Name[strings.LastIndex(c.Name, "-")+1:])
		isItsTemplate := func(t corev1.PersistentVolumeClaim) bool {
			return c.Name == apps.ReplicaClaimName(t.Name, apps.PodName(o.Name, ordinal))
		}
		return err == nil && o.Namespace == c.Namespace && slices.ContainsFunc(o.Spec.VolumeClaimTemplates, isItsTemplate)
	}
	return false
}

// forgetWorkload deletes the stored state of a workload whose manifest is gone, so that it is new when it is applied again.
func forgetWorkload(cmd *cobra.Command, key apps.Key) (hadState bool, err error) {
	l, err := cli.LoadConfig(cmd)
	if err != nil {
		return false, err
	}
	c := cli.ClientFor(cmd)
	var response agentapi.ForgottenWorkload
	err = cli.WaitFor(cmd.Context(), forgetTimeout, func(ctx context.Context) (bool, error) {
		latest, err := c.ForgetWorkload(ctx, key)
		if err == nil {
			response = latest
		}
		return !response.Declared, err
	})
	if client.IsUnreachable(err) {
		response.Forgotten, err = agent.ForgetStoredWorkload(l.Config.RootDirectory, key)
		if err != nil {
			err = fmt.Errorf("no agent at %s, and %w; check --run-dir", c.Socket, err)
		}
	}
	if errors.Is(err, cli.ErrTimeout) && response.Declared {
		err = errors.New("a source still declares it; see nodelet status")
	}
	if cmd.Context().Err() != nil {
		return false, cli.ErrInterrupted
	}
	// An error is not a failure: deleting manifests requires access only to their directory.
	switch {
	case err == nil:
	case key.Kind == "Job":
		cli.PrintWarnings(cmd, fmt.Sprintf(
			"cannot forget Job %s: %v; if it has finished, applying it again will not run it", key.NamespacedName, err))
	case !errors.Is(err, fs.ErrNotExist): // otherwise there is no state
		cli.PrintWarnings(cmd, fmt.Sprintf("cannot forget the revisions of %s: %v; they expire in an hour", key, err))
	}
	return err == nil && response.Forgotten, nil
}
