package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"nodelet.dev/nodelet/cmd/nodelet/internal/cli"
	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/images/local"
)

func imagesListCommand() *cobra.Command {
	var out *cli.Output
	cmd := &cobra.Command{
		Use:     "ls",
		Aliases: []string{"list"},
		Short:   "List the images of this machine",
		Long: `List each image name with its download size and the pods that use it, running or not.
If there are none, a running agent names the workloads that need it for a rollback.

If prepullImages is configured, the PREPULLED column marks those images. Missing ones are
listed below the table, with the reason if the agent is running.`,
		Example: "  nodelet images ls\n  nodelet images ls -o json",
		Args:    cli.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return withImages(cmd, func(ctx context.Context, cfg config.Configuration, c *local.Client) error {
				list, err := c.List(ctx)
				if err != nil {
					return err
				}
				shown := withPrepulls(list, prepulls(ctx, cli.ClientFor(cmd), cfg))
				if out.Structured() {
					return out.Print(cmd.OutOrStdout(), shown)
				}
				return printImages(cmd.OutOrStdout(), shown, out.Format == cli.OutputWide)
			})
		},
	}
	out = cli.AddOutput(cmd, cli.OutputWide)
	return cmd
}

// maxUsersShown limits the pods in the USED BY column, except with -o wide.
const maxUsersShown = 2

// printImages prints the image table, followed by the missing prepull images.
func printImages(w io.Writer, list []listedImage, wide bool) error {
	if len(list) == 0 {
		_, err := fmt.Fprintln(w, "no images")
		return err
	}
	hasPrepulls := slices.ContainsFunc(list, func(i listedImage) bool { return i.Prepull != nil })
	header := "IMAGE\tTAG\tIMAGE ID\tSIZE\tPINNED\tUSED BY"
	if hasPrepulls {
		header += "\tPREPULLED"
	}
	if wide {
		header += "\tDIGEST\tARCHIVE"
	}
	rows := []string{header}
	for i := range list {
		if list[i].absent() {
			continue
		}
		for _, name := range repoTags(&list[i].Image) {
			row := []string{
				name[0], name[1], shortID(list[i].ID, wide), printable.Bytes(list[i].SizeBytes), yesNo(list[i].Pinned),
				usedBy(list[i].UsedBy, wide),
			}
			if hasPrepulls {
				row = append(row, prepulled(list[i].Prepull))
			}
			if wide {
				row = append(row, list[i].Digest, orNone(strings.Join(list[i].Archives, ", ")))
			}
			rows = append(rows, strings.Join(row, "\t"))
		}
	}
	return errors.Join(cli.PrintTable(w, rows), printMissing(w, list))
}

// repoTags returns the repository and tag of each image name. An image pulled by digest has no tag.
func repoTags(i *local.Image) [][2]string {
	var rows [][2]string
	for _, n := range i.Names {
		at := strings.LastIndex(n, ":")
		if at < strings.LastIndex(n, "/") {
			rows = append(rows, [2]string{n, "<none>"})
			continue
		}
		rows = append(rows, [2]string{n[:at], n[at+1:]})
	}
	if len(rows) > 0 {
		return rows
	}
	for _, d := range i.RepoDigests {
		repository, _, _ := strings.Cut(d, "@")
		rows = append(rows, [2]string{repository, "<none>"})
	}
	if len(rows) == 0 {
		rows = append(rows, [2]string{"<none>", "<none>"})
	}
	return rows
}

func shortID(id string, wide bool) string {
	digest := strings.TrimPrefix(id, "sha256:")
	if wide {
		return digest
	}
	return digest[:min(len(digest), 12)]
}

func usedBy(list []local.User, wide bool) string {
	pods := imageUsers(list)
	if !wide {
		return orNone(printable.List(pods, ", ", maxUsersShown))
	}
	return orNone(strings.Join(pods, ", "))
}

func yesNo(b bool) string {
	if b {
		return "yes"
	}
	return "no"
}

func orNone(text string) string {
	return cmp.Or(text, "<none>")
}
