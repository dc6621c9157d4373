package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/spf13/cobra"

	"nodelet.dev/nodelet/cmd/nodelet/internal/cli"
	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/images"
	"nodelet.dev/nodelet/internal/images/local"
)

func imagesCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "images",
		Short: "List, pull, import, pin and remove images",
		Long: `List, pull, import, pin and remove images. Without a command, list them. These commands call
containerd directly: they need root, but no running agent.

The agent also imports and pins the archives (*.tar, *.tar.gz, *.tgz, *.tar.zst) in the images
subdirectory of its root directory, oldest first, at startup and whenever one appears. An
archive that it has imported before only restores missing names.`,
		Example: `  nodelet images import --pin web.tar
  nodelet images ls -o wide
  nodelet images rm busybox:1.36`,
		Args: cobra.ArbitraryArgs,
	}
	list := imagesListCommand()
	cmd.Flags().AddFlagSet(list.Flags())
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) > 0 {
			return cli.RunGroup(cmd, args)
		}
		return list.RunE(cmd, nil)
	}
	cmd.AddCommand(imagesImportCommand(), imagesListCommand(), imagesPullCommand(), imagesPinCommand(), imagesUnpinCommand(),
		imagesRemoveCommand())
	for _, c := range append(slices.Clip(cmd.Commands()), cmd) {
		c.Flags().String(config.FlagConfig, config.DefaultFile, "configuration file")
		c.Flags().String(config.FlagConfigDir, config.DefaultDir, "directory of drop-ins, *.yaml (with --config: config.d beside that file)")
		cli.AddRunDir(c)
		c.Flags().String("runtime-endpoint", config.Default().ContainerRuntimeEndpoint, "socket of the CRI runtime")
	}
	return cmd
}

// withImages calls f with the configuration and a containerd client.
func withImages(cmd *cobra.Command, f func(context.Context, config.Configuration, *local.Client) error) error {
	l, err := cli.LoadConfig(cmd)
	if err != nil {
		return err
	}
	c, err := local.Connect(cmd.Context(), cmp.Or(l.Config.ImageServiceEndpoint, l.Config.ContainerRuntimeEndpoint))
	if _, unavailable := errors.AsType[*local.UnavailableError](err); unavailable {
		return cli.WithExitCode(cli.ExitUnavailable, err)
	}
	if err != nil {
		return err
	}
	c.RevisionOwners = sync.OnceValue(func() map[string][]string {
		images, _ := cli.ClientFor(cmd).RevisionImages(cmd.Context()) // these commands need no agent
		return images.Owners
	})
	return errors.Join(f(cmd.Context(), l.Config, c), c.Close())
}

// forEach calls do for every argument, continuing after failures, and prints one line per result.
func forEach[T any](
	cmd *cobra.Command, out *cli.Output, args []string, line func(T) string, do func(context.Context, *local.Client, string) ([]T, error),
) error {
	return withImages(cmd, func(ctx context.Context, _ config.Configuration, c *local.Client) error {
		all := []T{}
		var failures []error
		for _, arg := range args {
			done, err := do(ctx, c, arg)
			for _, d := range done {
				if !out.Structured() {
					fmt.Fprintln(cmd.OutOrStdout(), line(d))
				}
			}
			all, failures = append(all, done...), append(failures, err)
		}
		if out.Structured() {
			failures = append(failures, out.Print(cmd.OutOrStdout(), all))
		}
		return errors.Join(failures...)
	})
}

func imagesImportCommand() *cobra.Command {
	var options local.ImportOptions
	cmd := &cobra.Command{
		Use:   "import FILE...",
		Short: "Import images from archives",
		Long: `Import images from tar archives in OCI layout or docker save format,
plain or compressed with gzip or zstd. Use - for standard input. The images are unpacked
for this machine and can be used immediately. Their tags move to them, even from a newer
build. A damaged archive changes nothing.
The command prints the name, digest and size of each image.`,
		Example: `  nodelet images import --pin web.tar
  docker save web:1 | nodelet images import -
  nodelet images import --name registry.example.com/web:1 layout.tar`,
		Args: cli.RequireArgs("an archive"),
		ValidArgsFunction: func(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
			return nil, cobra.ShellCompDirectiveDefault // files
		},
	}
	out := cli.AddOutput(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) > 1 && strings.Contains(filepath.Base(options.Name), ":") {
			cli.PrintWarnings(cmd, "--name with a tag names one image; of several unnamed images, only the last is kept")
		}
		return forEach(cmd, out, args, importedLine, func(ctx context.Context, c *local.Client, path string) ([]local.Imported, error) {
			return importFile(ctx, cmd.InOrStdin(), c, path, options)
		})
	}
	cmd.Flags().BoolVar(&options.Pin, "pin", false, "protect the images from garbage collection")
	cmd.Flags().StringVar(&options.Name, "name", "", "`REPOSITORY[:TAG]` of an image that has no name in its archive")
	return cmd
}

func importFile(
	ctx context.Context, in io.Reader, c *local.Client, path string, options local.ImportOptions,
) (imported []local.Imported, err error) {
	if path != "-" {
		file, err := os.Open(path)
		if err != nil {
			return nil, fmt.Errorf("cannot import: %w", err)
		}
		defer func() { err = errors.Join(err, file.Close()) }()
		in = file
	}
	imported, err = c.Import(ctx, in, options)
	if err != nil {
		return imported, fmt.Errorf("%s: %w", filepath.Clean(path), err)
	}
	return imported, nil
}

func importedLine(i local.Imported) string {
	pinned := ""
	if i.Pinned {
		pinned = " pinned"
	}
	return fmt.Sprintf("%s %s %s%s", i.Name, i.Digest, printable.Bytes(i.SizeBytes), pinned)
}

// imageChange is the result of a command for one image name.
type imageChange struct {
	Name   string `json:"name"`
	Change string `json:"change"`
}

// imageChangeCommand sets up cmd to call change for each image argument and print the results.
func imageChangeCommand(
	cmd *cobra.Command, change func(ctx context.Context, c *local.Client, name string) ([]imageChange, error),
) *cobra.Command {
	cmd.Args = cli.RequireArgs("the name of an image")
	out := cli.AddOutput(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return forEach(cmd, out, args, func(c imageChange) string { return c.Name + " " + c.Change }, change)
	}
	return cmd
}

func imageChanges(names []string, change string) []imageChange {
	var list []imageChange
	for _, n := range names {
		list = append(list, imageChange{Name: n, Change: change})
	}
	return list
}

func imagesPullCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "pull NAME...",
		Short: "Pull images from their registries",
		Long: `Pull images with the node's registry credentials. A download that was cut continues where it
stopped. No container restarts. All pods may use the images. See nodelet help container-images.`,
		Example: "  nodelet images pull registry.example.com/shop:1.4",
	}
	return imageChangeCommand(cmd, func(ctx context.Context, c *local.Client, name string) ([]imageChange, error) {
		l, err := cli.LoadConfig(cmd)
		if err == nil {
			err = images.PullWithoutAgent(ctx, &l.Config, c, name, func(message string) { cli.PrintWarnings(cmd, message) })
		}
		if err != nil {
			return nil, err
		}
		return imageChanges([]string{name}, "pulled"), nil
	})
}

func imagesPinCommand() *cobra.Command {
	return imageChangeCommand(&cobra.Command{
		Use:   "pin NAME...",
		Short: "Protect images from garbage collection",
		Long: `Protect images from garbage collection. NAME is an image reference as in a pod spec,
or at least the first 12 characters of an image ID.`,
		Example: "  nodelet images pin busybox:1.36",
	}, func(ctx context.Context, c *local.Client, name string) ([]imageChange, error) {
		done, err := c.Pin(ctx, name)
		return imageChanges(done.Names, "pinned"), err
	})
}

func imagesUnpinCommand() *cobra.Command {
	return imageChangeCommand(&cobra.Command{
		Use:     "unpin NAME...",
		Short:   "Allow garbage collection of images",
		Long:    "Allow garbage collection of images once they are unused. This unpins all names of each image.",
		Example: "  nodelet images unpin busybox:1.36",
	}, func(ctx context.Context, c *local.Client, name string) ([]imageChange, error) {
		done, err := c.Unpin(ctx, name)
		if err == nil && len(done.Names) == 0 {
			return imageChanges([]string{name}, "was not pinned"), nil
		}
		return imageChanges(done.Names, "unpinned"), err
	})
}

func imagesRemoveCommand() *cobra.Command {
	var force bool
	cmd := &cobra.Command{
		Use:     "rm NAME...",
		Aliases: []string{"remove"},
		Short:   "Remove images",
		Long: `Remove image names. An image is deleted with its last name. An image ID, or at least its first
12 characters, selects all names. Removing an image that is pinned, or used by a running or
exited container, requires --force. While the agent runs, so does one that a rollback needs.
--force also removes the image's exited containers, so that the next pull replaces damaged files.

An image from the agent's images directory is imported again until you remove its archive.`,
		Example: "  nodelet images rm busybox:1.36",
	}
	cmd.Flags().BoolVarP(&force, "force", "f", false, "also remove images that are pinned or in use")
	return imageChangeCommand(cmd, func(ctx context.Context, c *local.Client, name string) ([]imageChange, error) {
		done, err := c.Remove(ctx, name, force)
		if err == nil && len(done.Image.Archives) > 0 {
			cli.PrintWarnings(cmd, fmt.Sprintf("%s will be imported again until you remove %s from the agent's images directory",
				name, strings.Join(done.Image.Archives, ", ")))
		}
		if err == nil && done.InUse {
			cli.PrintNotes(cmd,
				"a running container keeps the files of "+name+"; to replace damaged ones, run nodelet stop before you remove an image")
		}
		return imageChanges(done.Names, "removed"), err
	})
}

// imageUsers returns the sorted, unique names of the pods that use an image.
func imageUsers(list []local.User) []string {
	out := printable.Strings(list)
	slices.Sort(out)
	return slices.Compact(out)
}
