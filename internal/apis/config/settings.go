package config

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"nodelet.dev/nodelet/internal/apis/spelling"
)

// Setting is a field that a flag and an environment variable may set too.
type Setting struct {
	// Flag is the name of the flag without its dashes.
	Flag string
	// Field is the path of the field.
	Field string
	// Short is the flag's shorthand, if any.
	Short string
	// Number is set for integer flags.
	Number bool
	// Usage is the help text.
	Usage string
	// Path is set if a relative value is resolved against the working directory.
	Path bool
}

// Settings returns all settings in help order.
func Settings() []Setting {
	return []Setting{
		{Flag: "root-dir", Field: "rootDirectory", Usage: "directory for durable state and pod data", Path: true},
		{Flag: "run-dir", Field: "runDirectory", Usage: "directory of the socket", Path: true},
		{Flag: "static-pod-path", Field: "staticPodPath", Usage: "directory of manifests, or one manifest", Path: true},
		{Flag: "static-pod-url", Field: "staticPodURL", Usage: "URL to fetch manifests from"},
		{Flag: "runtime-endpoint", Field: "containerRuntimeEndpoint", Usage: "socket of the CRI runtime"},
		{Flag: "pod-logs-dir", Field: "podLogsDir", Usage: "directory for pod logs", Path: true},
		{Flag: "node-name", Field: "nodeName", Usage: "name of this node (default: the host name)"},
		{Flag: "node-ip", Field: "nodeIP", Usage: "node address (default: that of the default route)"},
		{Flag: "kubeconfig", Field: "kubeconfig", Usage: "kubeconfig file of the cluster to join", Path: true},
		{Flag: "bootstrap-kubeconfig", Field: "bootstrapKubeconfig", Usage: "kubeconfig file with a bootstrap token", Path: true},
		{Flag: "log-format", Field: "logging.format", Usage: "log format: text or json"},
		{Flag: "v", Field: "logging.verbosity", Short: "v", Number: true, Usage: "log verbosity, 0 to 10"},
	}
}

// The flags that locate the configuration.
const (
	FlagConfig    = "config"
	FlagConfigDir = "config-dir"
)

// The default locations of the configuration.
const (
	DefaultFile = "/etc/nodelet/config.yaml"
	DefaultDir  = "/etc/nodelet/config.d"
)

const envPrefix = "NODELET_"

// EnvVar returns the environment variable of a flag: NODELET_ROOT_DIR for
// root-dir.
func EnvVar(flag string) string {
	return envPrefix + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
}

// endpointVariable is crictl's variable. NODELET_RUNTIME_ENDPOINT overrides it.
const endpointVariable = "CONTAINER_RUNTIME_ENDPOINT"

// Sources lists the files, environment variables and flags that a configuration is loaded from.
type Sources struct {
	// File is the path of the main file. One that is not required may be missing.
	File         string
	FileRequired bool
	// Dir is a directory of drop-ins: *.yaml in lexical order. One that is not
	// required may be missing.
	Dir         string
	DirRequired bool
	// Environ are variables as NAME=VALUE. An empty one counts as not set.
	Environ []string
	// Flags are the flags that were given, by name without dashes.
	Flags map[string]string
	// Kubelet is set when the program replaces the kubelet. Flags are then those of KubeletFlags.
	Kubelet *KubeletSources
}

// Find returns the sources selected by --config, --config-dir or their environment variables. With only --config,
// drop-ins are read from config.d next to that file.
func Find(environ []string, flags map[string]string) Sources {
	s := Sources{File: DefaultFile, Dir: DefaultDir, Environ: environ, Flags: flags}
	env := variables(environ)
	if path, ok := flagOrEnv(FlagConfig, env, flags); ok {
		s.File, s.FileRequired = path, true
		s.Dir = filepath.Join(filepath.Dir(path), "config.d")
	}
	if path, ok := flagOrEnv(FlagConfigDir, env, flags); ok {
		s.Dir, s.DirRequired = path, true
	}
	return s
}

func flagOrEnv(flag string, env, flags map[string]string) (string, bool) {
	if path, given := flags[flag]; given {
		return path, true
	}
	path := env[EnvVar(flag)]
	return path, path != ""
}

// variables returns the non-empty environment variables.
func variables(environ []string) map[string]string {
	out := map[string]string{}
	for _, pair := range environ {
		if name, value, ok := strings.Cut(pair, "="); ok && value != "" {
			out[name] = value
		}
	}
	return out
}

// overrides parses the environment and the flags into value trees.
func (s Sources) overrides(nodeletSchema *schema) (env, flags *value, errs []*Error) {
	variables := variables(s.Environ)
	env, flags = object(Origin{Kind: FromEnvironment}), object(Origin{Kind: FromFlag})
	put := func(tree *value, set Setting, origin Origin, text string) {
		v, reason := parseText(text, nodeletSchema.at(set.Field).kind)
		if set.Path && text != "" && reason == "" {
			path, err := filepath.Abs(text)
			if err != nil {
				reason = err.Error()
			}
			v = path
		}
		if reason != "" {
			errs = append(errs, &Error{Origin: origin, Reason: reason})
			return
		}
		tree.set(set.Field, &value{origin: origin, scalar: v})
	}
	for _, set := range Settings() {
		name := EnvVar(set.Flag)
		if set.Field == "containerRuntimeEndpoint" && variables[name] == "" {
			name = endpointVariable
		}
		if text, ok := variables[name]; ok {
			put(env, set, Origin{Kind: FromEnvironment, Name: name}, text)
		}
		if text, ok := s.Flags[set.Flag]; ok {
			put(flags, set, Origin{Kind: FromFlag, Name: set.Flag}, text)
		}
	}
	return env, flags, errs
}

// unknownVariableWarnings returns a warning for each unknown NODELET_ variable.
func (s Sources) unknownVariableWarnings() []string {
	known := []string{EnvVar(FlagConfig), EnvVar(FlagConfigDir)}
	for _, set := range Settings() {
		known = append(known, EnvVar(set.Flag))
	}
	var out []string
	for name := range variables(s.Environ) {
		if !strings.HasPrefix(name, envPrefix) || slices.Contains(known, name) {
			continue
		}
		text := fmt.Sprintf("environment %s: unknown variable, it has no effect", name)
		if suggestion := spelling.Nearest(name, known); suggestion != "" {
			text += fmt.Sprintf(" (did you mean %s?)", suggestion)
		}
		out = append(out, text)
	}
	slices.Sort(out)
	return out
}
