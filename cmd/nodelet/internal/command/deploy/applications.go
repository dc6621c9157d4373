package deploy

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"nodelet.dev/nodelet/cmd/nodelet/internal/cli"
	"nodelet.dev/nodelet/cmd/nodelet/internal/client"
	"nodelet.dev/nodelet/cmd/nodelet/internal/overview"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/source/manifests"
)

func applicationsCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "applications",
		Aliases: []string{"apps"},
		Short:   "List the applications with their releases, pods and problems",
		Long: `List the applications: each file of the manifest directory, and the agent's URL. IMAGES are those
of the manifest. PREVIOUS shows whether nodelet rollout undo has a manifest to restore.
UPDATED is the time of the latest release, and COMMIT its commit if it came from git.
Without the agent, the list has no releases, pods or memory, and UPDATED is the time of the file.`,
		Example: `  sudo nodelet applications
  sudo nodelet applications -o json`,
		Args: cli.NoArgs,
	}
	addDirFlags(cmd)
	filter := cli.AddNamespaceFilter(cmd)
	out := cli.AddOutput(cmd)
	cmd.Flags().Bool("all", true, "has no effect: every application is listed")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		var files []manifests.Application
		readOnly := manifestFlags{dryRun: true}
		var parser errgroup.Group // works while the agent answers
		parser.Go(func() error {
			return readOnly.withDir(cmd, func(dir *manifests.Dir) error { files = dir.Applications(); return nil })
		})
		agent, agentErr := readAgent(cmd)
		if err := parser.Wait(); err != nil {
			return err
		}
		if agentErr != nil && !client.IsUnavailable(agentErr) {
			cli.PrintWarnings(cmd, "the list has no releases, pods or memory: "+agentErr.Error())
		}
		list := overview.Applications(files, agent)
		list = slices.DeleteFunc(list, func(app overview.Application) bool {
			return filter.Namespace != "" && !slices.Contains(app.Namespaces, filter.Namespace)
		})
		if out.Structured() {
			return out.Print(cmd.OutOrStdout(), map[string][]overview.Application{"items": list})
		}
		return printApplications(cmd, list)
	}
	return cmd
}

// readAgent returns what the agent knows about the applications.
func readAgent(cmd *cobra.Command) (*overview.Agent, error) {
	ctx, c := cmd.Context(), cli.ClientFor(cmd)
	var agent overview.Agent
	histories, err := c.Releases(ctx) // first, because it makes the agent read a manifest that was just written
	if err == nil {
		agent.Status, err = c.Status(ctx)
	}
	if err == nil {
		agent.Pods, err = c.Pods(ctx)
	}
	if err != nil {
		return nil, err
	}
	agent.Histories = histories.Items
	agent.Usage, _ = c.Usage(ctx, agentapi.UsageOptions{}) // without the runtime, the memory is unknown
	return &agent, nil
}

// printApplications prints a line for each application. Scripts may read its first three columns and its last column.
func printApplications(cmd *cobra.Command, all []overview.Application) error {
	const commitColumn = 4
	header := []string{"NAME", "NAMESPACES", "OBJECTS", "RELEASE", "READY", "MEMORY", "PROBLEM", "IMAGES", "UPDATED", "PREVIOUS"}
	hasCommits := slices.ContainsFunc(all, func(app overview.Application) bool { return app.Commit != "" })
	if hasCommits {
		header = slices.Insert(header, commitColumn, "COMMIT")
	}
	rows := []string{strings.Join(header, "\t")}
	if len(all) == 0 {
		rows = []string{"there are no applications; nodelet apply installs one"}
	}
	width := cli.WidthOf(cmd.OutOrStdout())
	for _, app := range all {
		cells := applicationCells(&app, width)
		if hasCommits {
			cells = slices.Insert(cells, commitColumn, apps.ShortCommit(app.Commit))
		}
		for i := range cells {
			cells[i] = cmp.Or(printable.Line(cells[i]), "-")
		}
		rows = append(rows, strings.Join(cells, "\t"))
		if app.Problem != "" {
			cli.PrintWarnings(cmd, app.Problem)
		}
	}
	return cli.PrintTable(cmd.OutOrStdout(), rows)
}

// applicationCells leaves a cell empty if its value is unknown or does not apply.
func applicationCells(app *overview.Application, width int) []string {
	var objects, release, ready, memory, updated string
	var problems, images []string
	if app.Objects > 0 {
		objects = strconv.Itoa(app.Objects)
	}
	if app.Release > 0 {
		release = strconv.Itoa(app.Release)
	}
	if app.DesiredPods > 0 {
		ready = fmt.Sprintf("%d/%d", app.ReadyPods, app.DesiredPods)
	}
	if app.MemoryBytes > 0 {
		memory = fmt.Sprintf("%dMi", (app.MemoryBytes+1<<20-1)>>20)
	}
	for _, p := range app.ActiveProblems {
		if !slices.Contains(problems, p.Kind) {
			problems = append(problems, p.Kind)
		}
	}
	if len(problems) == 0 && app.Problem != "" { // the agent is not running
		problems = []string{apps.ProblemInvalidManifest}
	}
	for _, image := range app.Images {
		images = append(images, cli.ImageName(image, width))
	}
	if !app.Updated.IsZero() {
		updated = app.Updated.Local().Format(time.DateTime)
	}
	previous := "no"
	if app.HasPrevious {
		previous = "yes"
	}
	return []string{
		app.Name, cmp.Or(strings.Join(app.Namespaces, ","), "<none>"), objects, release, ready, memory,
		strings.Join(problems, ","), strings.Join(images, ","), updated, previous,
	}
}
