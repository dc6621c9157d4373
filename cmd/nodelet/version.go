package main

import (
	"cmp"
	"fmt"
	goruntime "runtime"
	"runtime/debug"
	"strings"

	"github.com/spf13/cobra"
	apiversion "k8s.io/apimachinery/pkg/version"

	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/store"
)

// release is nodelet's version. packaging/version.sh reads it here, and adds the commit.
const release = "0.1.0"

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
		Args: noArgs,
	}
	out := addOutput(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if out.structured() {
			return out.print(cmd.OutOrStdout(), currentVersion())
		}
		v := currentVersion()
		fmt.Fprintf(cmd.OutOrStdout(), "nodelet version %s\nstate format %d, configuration %s\n", versionText(), v.StateFormat, v.ConfigVersion)
		return nil
	}
	return cmd
}

func currentVersion() versionInfo {
	v := versionInfo{
		Info: apiversion.Info{
			GitVersion: shortVersion(), GitCommit: "unknown", GitTreeState: "unknown", BuildDate: "unknown",
			GoVersion: goruntime.Version(), Compiler: goruntime.Compiler, Platform: goruntime.GOOS + "/" + goruntime.GOARCH,
		},
		StateFormat: store.Format, ConfigVersion: config.APIVersion,
	}
	if major, rest, ok := strings.Cut(strings.TrimPrefix(v.GitVersion, "v"), "."); ok {
		v.Major = major
		v.Minor, _, _ = strings.Cut(rest, ".")
	}
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return v
	}
	for _, s := range info.Settings {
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

// versionText is the version in one line, without the name of the program.
func versionText() string {
	v := currentVersion()
	return fmt.Sprintf("%s (commit %s, %s, %s, %s)", v.GitVersion, v.GitCommit, v.BuildDate, v.GoVersion, v.Platform)
}

func shortVersion() string {
	if info, ok := debug.ReadBuildInfo(); ok && info.Main.Sum != "" { // built by go install PATH@VERSION
		return cmp.Or(version, info.Main.Version)
	}
	return cmp.Or(version, "v"+release+"+dev")
}
