package cli

import (
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"nodelet.dev/nodelet/internal/apis/config"
)

// AddConfigFlags adds the flags that locate and override the configuration.
func AddConfigFlags(flags *pflag.FlagSet) {
	flags.String(config.FlagConfig, config.DefaultFile, "configuration file")
	flags.String(config.FlagConfigDir, config.DefaultDir, "directory of drop-ins, *.yaml (with --config: config.d beside that file)")
	c := config.Default() // config.Load would delay the start of every command
	defaults := map[string]string{
		"rootDirectory": c.RootDirectory, "runDirectory": c.RunDirectory, "staticPodPath": c.StaticPodPath,
		"containerRuntimeEndpoint": c.ContainerRuntimeEndpoint, "podLogsDir": c.PodLogsDir, "logging.format": c.Logging.Format,
	}
	for _, s := range config.Settings() {
		if s.Number {
			flags.IntP(s.Flag, s.Short, 0, s.Usage)
		} else {
			flags.StringP(s.Flag, s.Short, defaults[s.Field], s.Usage)
		}
	}
}

// LoadConfig merges the command's flags, the environment and the configuration files.
func LoadConfig(cmd *cobra.Command) (config.Loaded, error) { return LoadSources(ConfigSources(cmd)) }

// ConfigSources returns the files and overrides that the command's flags and the environment name.
func ConfigSources(cmd *cobra.Command) config.Sources {
	given := map[string]string{}
	names := []string{config.FlagConfig, config.FlagConfigDir}
	for _, s := range config.Settings() {
		names = append(names, s.Flag)
	}
	for _, name := range names {
		if f := cmd.Flags().Lookup(name); f != nil && f.Changed {
			given[name] = f.Value.String()
		}
	}
	return config.Find(os.Environ(), given)
}

// LoadSources loads a configuration. The error for an invalid configuration has [ExitConfig].
func LoadSources(s config.Sources) (config.Loaded, error) {
	l, err := config.Load(s)
	errs, _ := errors.AsType[config.Errors](err)
	for _, e := range errs {
		if NeedsSudo(e, os.Geteuid()) { // the configuration may well be valid, so this is not ExitConfig
			return l, fmt.Errorf("cannot read %s: %w", e.Origin.Name, fs.ErrPermission)
		}
	}
	if err != nil {
		return l, WithExitCode(ExitConfig, err)
	}
	return l, nil
}

// ConfigWarnings returns the configuration's warnings and a message for each ignored field.
func ConfigWarnings(l *config.Loaded) []string {
	list := append([]string(nil), l.Warnings...)
	for _, i := range l.Ignored {
		list = append(list, fmt.Sprintf("%s: %s is ignored: %s", i.Origin, i.Field, i.Reason))
	}
	return list
}
