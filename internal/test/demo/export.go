package main

import (
	"fmt"
	"os"
	"slices"
	"strings"

	"nodelet.dev/nodelet/internal/apis/config"
)

// exportLine returns the shell command that directs every nodelet command to the demo. The configuration names the run
// directory too, but a command that cannot read it, as after make demo-down, would fall back to the machine's agent.
func (d demo) exportLine() string {
	words := []string{
		"export", fmt.Sprintf(`PATH="%s:$PATH"`, d.path("bin")), "NODELET_CONFIG=" + d.path("config.yaml"),
		"NODELET_RUN_DIR=" + d.path("run"), "KUBECONFIG=" + d.path("kubeconfig"),
	}
	for _, name := range overridingVariables() {
		if name != config.EnvVar("run-dir") {
			words = append(words, name+"=")
		}
	}
	return strings.Join(words, " ")
}

// overridingVariables returns the variables of this process that would take precedence over the demo's configuration.
func overridingVariables() []string {
	names := []string{"CONTAINER_RUNTIME_ENDPOINT", config.EnvVar(config.FlagConfigDir)}
	for _, setting := range config.Settings() {
		names = append(names, config.EnvVar(setting.Flag))
	}
	return slices.DeleteFunc(names, func(name string) bool { return os.Getenv(name) == "" })
}
