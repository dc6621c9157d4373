package main

import (
	"cmp"
	"fmt"
	"regexp"
	goruntime "runtime"
	"runtime/debug"
	"strings"

	"github.com/spf13/cobra"
	apiversion "k8s.io/apimachinery/pkg/version"

	"nodelet.dev/nodelet/cmd/nodelet/internal/cli"
	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/store"
)

// release is nodelet's version. packaging/version.sh reads it here, and adds the commit.
const release = "0.7.0"

// version is set by the build.
var version = ""

// versionInfo extends Kubernetes' version.Info with nodelet's format versions.
type versionInfo struct {
	apiversion.Info `json:",inline"`

	// StateFormat is the newest supported state file format.
	StateFormat int `json:"stateFormat"`
	// ConfigVersion is the apiVersion of the configuration file.
	ConfigVersion string `json:"configVersion"`
}

func versionCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "version",
		Short: "Show the version of this program",
		Long: `Show the version of this program, its state format and its configuration API.
For the version of the running agent, use nodelet status.`,
		Example: `  nodelet version
  nodelet version -o json`,
		Args: cli.NoArgs,
	}
	out := cli.AddOutput(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if out.Structured() {
			return out.Print(cmd.OutOrStdout(), currentVersion())
		}
		v := currentVersion()
		fmt.Fprintf(cmd.OutOrStdout(), "nodelet version %s\nstate format %d, configuration %s\n", v.text(), v.StateFormat, v.ConfigVersion)
		return nil
	}
	return cmd
}

// notRecorded is the value of a field of versionInfo that the build has not recorded.
const notRecorded = "unknown"

// commitInVersion matches the commit that packaging/version.sh appends, as in v0.2.0+1730.g5e2a91c.dirty.
var commitInVersion = regexp.MustCompile(`\+\d+\.g([0-9a-f]+)(\.dirty)?$`)

func currentVersion() versionInfo {
	var settings []debug.BuildSetting
	if info, ok := debug.ReadBuildInfo(); ok {
		settings = info.Settings
	}
	return describeBuild(shortVersion(), settings)
}

// describeBuild takes the commit from Go's build settings. If the build has turned those off, it takes the commit from the version.
func describeBuild(gitVersion string, settings []debug.BuildSetting) versionInfo {
	v := versionInfo{
		GitVersion: gitVersion, GitCommit: notRecorded, GitTreeState: notRecorded, BuildDate: notRecorded,
		GoVersion: goruntime.Version(), Compiler: goruntime.Compiler, Platform: goruntime.GOOS + "/" + goruntime.GOARCH,
		StateFormat: store.Format, ConfigVersion: config.APIVersion,
	}
	if major, rest, ok := strings.Cut(strings.TrimPrefix(v.GitVersion, "v"), "."); ok {
		v.Major = major
		v.Minor, _, _ = strings.Cut(rest, ".")
	}
	if match := commitInVersion.FindStringSubmatch(gitVersion); match != nil {
		v.GitCommit, v.GitTreeState = match[1], cmp.Or(strings.TrimPrefix(match[2], "."), "clean")
	}
	for _, s := range settings {
		switch {
		case s.Key == "vcs.revision":
			v.GitCommit = s.Value
		case s.Key == "vcs.time":
			v.BuildDate = s.Value
		case s.Key == "vcs.modified" && s.Value == "true":
			v.GitTreeState = "dirty"
		case s.Key == "vcs.modified":
			v.GitTreeState = "clean"
		}
	}
	return v
}

// text returns the version in one line, without the name of the program, and without the fields that are not recorded.
func (v versionInfo) text() string {
	var details []string
	if v.GitCommit != notRecorded {
		details = append(details, "commit "+v.GitCommit)
	}
	if v.BuildDate != notRecorded {
		details = append(details, v.BuildDate)
	}
	return fmt.Sprintf("%s (%s)", v.GitVersion, strings.Join(append(details, v.GoVersion, v.Platform), ", "))
}

func shortVersion() string {
	if info, ok := debug.ReadBuildInfo(); ok && info.Main.Sum != "" { // built by go install PATH@VERSION
		return cmp.Or(version, info.Main.Version)
	}
	return cmp.Or(version, "v"+release+"+dev")
}
