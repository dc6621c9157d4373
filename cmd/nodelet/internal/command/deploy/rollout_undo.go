package deploy

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"nodelet.dev/nodelet/cmd/nodelet/internal/cli"
	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/source/manifests"
)

const undoAdvice = "undo restores a whole application: specify one name from nodelet applications; " +
	"to revert a single workload, apply its previous manifest"

func rolloutUndoCommand() *cobra.Command {
	f := applyFlags{undo: true}
	cmd := &cobra.Command{
		Use:   "undo APP | --name APP",
		Short: "Restore an earlier manifest of an application",
		Long: `Apply the manifest that an application had before apply --name last changed it.
A release that had failed or was not rolled out when it was replaced is skipped. A release that was
replaced while the agent did not answer is restored only if the history shows that it was complete.
A second undo reverts the first. The data in volumes is not restored.
If a value of a Secret would change, the undo needs --keep-secrets or --change-secret.
--to-revision restores one of the five latest releases that were complete when apply replaced them.
nodelet rollout history lists them. See nodelet help rollbacks.`,
		Example: `  sudo nodelet rollout undo shop --wait
  sudo nodelet rollout undo shop --to-revision 3 --dry-run`,
		Args: func(cmd *cobra.Command, args []string) error {
			switch named := cmd.Flags().Changed("name"); {
			case named && len(args) == 0:
				return nil
			case named || len(args) != 1 || strings.Contains(args[0], "/"):
				return cli.UsageError(cmd, undoAdvice)
			}
			return cmd.Flags().Set("name", args[0])
		},
	}
	cmd.ValidArgsFunction = completeApplications
	cmd.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		kubectlFlags := []string{"n", "namespace", "l", "selector"}
		if unknown, is := errors.AsType[*pflag.NotExistError](err); is && slices.Contains(kubectlFlags, unknown.GetSpecifiedName()) {
			return cli.UsageError(cmd, "%s; undo takes no namespace or selector", undoAdvice)
		}
		return cli.FlagError(cmd, err)
	})
	addDirFlags(cmd)
	cmd.Flags().StringVar(&f.app, "name", "", "the application `APP` to restore")
	cmd.Flags().IntVar(&f.toRevision, "to-revision", 0, "restore release `N` of rollout history; 0 means the previous manifest")
	cmd.Flags().BoolVar(&f.keepSecrets, "keep-secrets", false, "keep the present values of Secrets")
	f.addCheckFlags(cmd)
	f.setRunE(cmd)
	return cmd
}

// earlierManifest returns the input of an undo. As with kubectl, an undo to the current release succeeds and changes nothing.
func (f *applyFlags) earlierManifest(cmd *cobra.Command, dir *manifests.Dir, releases *manifests.Releases) (*manifests.Manifest, error) {
	if f.toRevision == 0 {
		m, notes, err := dir.UndoTarget(f.app, releases)
		if err != nil {
			return nil, err
		}
		number := dir.ReleaseOf(f.app, m, releases)
		f.announceUndo(cmd, number, dir.ChangedImages(f.app, m))
		cli.PrintNotes(cmd, notes...)
		return m, dir.CheckUndoHooks(f.app, number, releases)
	}
	m, isCurrent, err := dir.Release(f.app, f.toRevision, releases)
	if isCurrent {
		cli.PrintNotes(cmd, fmt.Sprintf("%s: skipped the undo, because the current manifest is release %d", f.app, f.toRevision))
	} else if err == nil {
		f.announceUndo(cmd, f.toRevision, dir.ChangedImages(f.app, m))
		err = dir.CheckUndoHooks(f.app, f.toRevision, releases)
	}
	return m, err
}

// announceUndo names the release, or 0 if it is unknown, and the images that an undo restores. It writes to standard error, because
// scripts read the changed objects from standard output.
func (f *applyFlags) announceUndo(cmd *cobra.Command, release int, images []string) {
	const imagesMax = 5
	what := "the previous manifest"
	if release > 0 {
		what = fmt.Sprintf("release %d", release)
	}
	detail := "no image changes"
	if len(images) == 1 {
		detail = "image " + images[0]
	} else if len(images) > 1 {
		detail = "images " + printable.List(images, ", ", imagesMax)
	}
	line := fmt.Sprintf("restoring %s of %s (%s)", what, f.app, detail)
	if f.dryRun {
		line += " (dry run)"
	}
	fmt.Fprintln(cmd.ErrOrStderr(), printable.Line(line))
}
