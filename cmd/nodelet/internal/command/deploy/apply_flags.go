package deploy

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"k8s.io/apimachinery/pkg/util/validation"

	"nodelet.dev/nodelet/cmd/nodelet/internal/cli"
	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/source/manifests"
)

// appNameMax is the maximum length of --name.
const appNameMax = 63

// manifestFlags are the flags that apply, diff and delete share.
type manifestFlags struct {
	files                     []string
	recursive                 bool
	namespace, app, kustomize string
	dryRun                    bool
}

// addDirFlags adds the flags that locate the manifest directory and the agent.
func addDirFlags(cmd *cobra.Command) {
	cmd.PreRun = cli.WarnIfDiskFull
	flags := cmd.Flags()
	cli.AddConfigFlags(flags)
	// All agent flags are accepted, so that scripts can pass the same flags to every command. Irrelevant ones are
	// hidden.
	flags.VisitAll(func(flag *pflag.Flag) {
		flag.Hidden = !slices.Contains([]string{config.FlagConfig, config.FlagConfigDir, "static-pod-path", "run-dir"}, flag.Name)
	})
}

func (f *manifestFlags) add(cmd *cobra.Command) {
	addDirFlags(cmd)
	flags := cmd.Flags()
	flags.StringArrayVarP(&f.files, "filename", "f", nil, "`FILE`, directory, URL, or - for standard input; may be repeated")
	flags.BoolVarP(&f.recursive, "recursive", "R", false, "also read the subdirectories of -f")
	flags.StringVarP(&f.namespace, "namespace", "n", "", "namespace of the objects (default: their own, or default)")
	flags.StringVar(&f.app, "name", "", "treat the manifests as the application `APP`")
	flags.StringVarP(&f.kustomize, "kustomize", "k", "", "print the pipeline to use for the kustomization in `DIR`")
	cli.CompleteFlags(cmd)
	cli.MustRegisterCompletion(cmd, "name", completeApplications)
}

// dryRunValue is kubectl's --dry-run. There is no server, so client and server mean the same.
type dryRunValue bool

// String implements pflag.Value.
func (v *dryRunValue) String() string {
	if *v {
		return "client"
	}
	return ""
}

// Type implements pflag.Value.
func (*dryRunValue) Type() string { return "mode" }

// Set implements pflag.Value.
func (v *dryRunValue) Set(mode string) error {
	if *v = dryRunValue(mode == "client" || mode == "server" || mode == "true"); !*v && mode != "none" && mode != "false" {
		return errors.New("it must be none, client or server")
	}
	return nil
}

func (f *manifestFlags) addDryRun(cmd *cobra.Command) {
	cmd.Flags().VarPF((*dryRunValue)(&f.dryRun), "dry-run", "", "print the result and change nothing").NoOptDefVal = "client"
}

func (f *manifestFlags) validate(cmd *cobra.Command) error {
	switch given := cmd.Flags().Changed; {
	case given("kustomize") && len(f.files) > 0:
		return cli.UsageError(cmd, "-k and -f cannot be combined")
	case given("kustomize"):
		return kustomizeError(cmd, f.kustomize)
	case f.namespace != "" && len(validation.IsDNS1123Label(f.namespace)) > 0:
		return cli.UsageError(cmd, "--namespace %q is invalid: use at most 63 lowercase letters, digits and '-'", f.namespace)
	case given("name") && !f.isValidApp():
		return cli.UsageError(cmd, "--name %q is invalid: use at most %d lowercase letters, digits, '-' and '.'", f.app, appNameMax)
	case given("kubeconfig"):
		cli.PrintWarnings(cmd, "--kubeconfig has no effect: this command works on the manifests of this machine, not on a cluster")
	}
	return nil
}

// isValidApp reports whether --name is acceptable. Only a command with inputs creates a file. The other commands select an installed
// application, whose file may have any name.
func (f *manifestFlags) isValidApp() bool {
	if len(f.files) == 0 {
		return f.app != "" && !strings.Contains(f.app, "/")
	}
	return len(validation.IsDNS1123Subdomain(f.app)) == 0 && len(f.app) <= appNameMax
}

// kustomizeError shows the pipeline that replaces -k. It repeats the other flags, since omitting --dry-run or -n does harm.
func kustomizeError(cmd *cobra.Command, dir string) error {
	words := []string{"kubectl kustomize", printable.ShellWord(dir), "|", cmd.CommandPath(), "-f -"}
	if cmd.Name() != "delete" && !cmd.Flags().Changed("name") { // a generated ConfigMap gets a new name, which only --name prunes
		words = append(words, "--name="+appNameFor(dir))
	}
	cmd.Flags().Visit(func(f *pflag.Flag) {
		value := f.Value.String()
		if list, isList := f.Value.(pflag.SliceValue); isList { // String adds brackets
			value = strings.Join(list.GetSlice(), ",")
		}
		if !slices.Contains([]string{"kustomize", "filename", "recursive"}, f.Name) && value != "" {
			words = append(words, "--"+f.Name+"="+printable.ShellWord(value))
		}
	})
	return cli.WithExitCode(cli.ExitUsage, fmt.Errorf("kustomize is not built in; run:\n  %s", strings.Join(words, " ")))
}

var nonAlphanumeric = regexp.MustCompile(`[^a-z0-9]+`)

// appNameFor suggests a name for the application in a directory. It has three parts of the path, because overlays/prod is a common end,
// and an application replaces another of the same name.
func appNameFor(dir string) string {
	dir, _ = filepath.Abs(dir) // it fails only without a working directory
	parts := strings.Split(strings.ToLower(dir), "/")
	name := nonAlphanumeric.ReplaceAllString(strings.Join(parts[max(0, len(parts)-3):], "-"), "-")
	return cmp.Or(strings.Trim(name[max(0, len(name)-appNameMax):], "-"), "app")
}

// load reads all manifests of -f and returns the errors of all of them.
func (f *manifestFlags) load(
	cmd *cobra.Command, parse func(name string, data []byte, namespace string) (*manifests.Manifest, error),
) (loaded []*manifests.Manifest, err error) {
	r := inputReader{cmd: cmd, stderr: os.Stderr, app: f.app, recursive: f.recursive, seen: map[string]bool{}}
	for _, arg := range f.files {
		if err := r.read(arg); err != nil {
			return nil, err
		}
	}
	for _, in := range r.inputs {
		m, errParse := parse(in.name, in.data, f.namespace)
		loaded, err = append(loaded, m), errors.Join(err, errParse)
	}
	return loaded, err
}

// withDir calls fn with the directory that an agent with the same flags and environment reads, locked unless this is a
// dry run. Callers read their input first, so that a stalled pipe never holds the lock.
func (f *manifestFlags) withDir(cmd *cobra.Command, fn func(*manifests.Dir) error) error {
	l, err := cli.LoadConfig(cmd)
	if err != nil {
		return err
	}
	path := l.Config.StaticPodPath
	if path == "" {
		return errors.New("no manifest directory is configured; set staticPodPath or use --static-pod-path")
	}
	if !f.dryRun {
		unlock, err := manifests.Lock(cmd.Context(), path, func() {
			fmt.Fprintf(cmd.ErrOrStderr(), "Waiting for another process to unlock %s\n", path)
		})
		if errors.Is(err, manifests.ErrLocked) {
			return cli.WithExitCode(cli.ExitTemporary, err)
		} else if err != nil {
			return err
		}
		defer unlock()
	}
	dir, err := manifests.Open(path)
	if err != nil {
		return err
	}
	dir.FollowsGit = l.Config.Git.URL != ""
	return fn(dir)
}

// commit applies a plan, unless this is a dry run, and prints its changes.
func (f *manifestFlags) commit(cmd *cobra.Command, plan *manifests.Plan) error {
	if !f.dryRun {
		if err := plan.Commit(cmd.Context()); err != nil {
			return err
		}
	}
	_, err := fmt.Fprint(cmd.OutOrStdout(), describeChanges(plan.Changes, f.dryRun, cli.WidthOf(cmd.OutOrStdout()) > 0))
	if f.dryRun {
		return err
	}
	return errors.Join(err, reportDeletions(cmd, plan.Deletions), afterDelete(cmd, plan.Deleted))
}
