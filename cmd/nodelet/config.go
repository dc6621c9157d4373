package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"nodelet.dev/nodelet/cmd/nodelet/internal/client"
	"nodelet.dev/nodelet/internal/apis/config"
)

// addConfigFlags adds the flags that locate and override the configuration.
func addConfigFlags(flags *pflag.FlagSet) {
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

// loadConfig merges the command's flags, the environment and the configuration files.
func loadConfig(cmd *cobra.Command) (config.Loaded, error) { return loadSources(configSources(cmd)) }

func configSources(cmd *cobra.Command) config.Sources {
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

func loadSources(s config.Sources) (config.Loaded, error) {
	l, err := config.Load(s)
	errs, _ := errors.AsType[config.Errors](err)
	for _, e := range errs {
		if needsSudo(e, os.Geteuid()) { // the configuration may well be valid, so this is not exitConfig
			return l, fmt.Errorf("cannot read %s: %w", e.Origin.Name, fs.ErrPermission)
		}
	}
	if err != nil {
		return l, &exitError{exitConfig, err}
	}
	return l, nil
}

// withConfigError adds the errors of the configuration to the error that the agent is not running. The exit code stays the same.
func withConfigError(cmd *cobra.Command, err error) error {
	if errors.Is(err, client.ErrNotRunning) {
		if _, invalid := loadConfig(cmd); exitCode(invalid) == exitConfig {
			return fmt.Errorf("%w\nThe agent cannot start until you correct this: %s", err, invalid.Error())
		}
	}
	return err
}

func configCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "config",
		Short:   "Show the configuration",
		Example: "  nodelet config view --origin",
		Args:    cobra.ArbitraryArgs,
		RunE:    runGroup,
	}
	cmd.AddCommand(configViewCommand())
	return cmd
}

func configViewCommand() *cobra.Command {
	var origin, raw bool
	cmd := &cobra.Command{
		Use:   "view",
		Short: "Print the effective configuration",
		Long: `Print the configuration that nodelet run would use with the same flags and environment.
The precedence, highest first, is: flags, environment, drop-ins, file, defaults. No agent is
needed. Invalid values are errors; fields without effect are reported on standard error.`,
		Example: `  nodelet config view --origin
  nodelet config view --config ./config.yaml -o json`,
		Args: noArgs,
	}
	addConfigFlags(cmd.Flags())
	cmd.Flags().BoolVar(&origin, "origin", false, "show the source of each value")
	cmd.Flags().BoolVar(&raw, "raw", false, "do not mask passwords and headers")
	out := addOutput(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		l, err := loadConfig(cmd)
		if err != nil {
			return err
		}
		for _, w := range configWarnings(&l) {
			printSentence(cmd.ErrOrStderr(), w)
		}
		if out.format != outputJSON {
			text, err := l.YAML(raw, origin)
			if err == nil {
				_, err = cmd.OutOrStdout().Write(text)
			}
			return err
		}
		if origin {
			return out.print(cmd.OutOrStdout(), l.Fields(raw))
		}
		return out.print(cmd.OutOrStdout(), l.Values(raw))
	}
	return cmd
}

// configWarnings returns the configuration's warnings and a message for each ignored field.
func configWarnings(l *config.Loaded) []string {
	list := append([]string(nil), l.Warnings...)
	for _, i := range l.Ignored {
		list = append(list, fmt.Sprintf("%s: %s is ignored: %s", i.Origin, i.Field, i.Reason))
	}
	return list
}
