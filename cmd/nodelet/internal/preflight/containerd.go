package preflight

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/apis/config"
)

// criPlugin is the table that holds all CRI settings in versions 1 and 2 of containerd's configuration.
const criPlugin = "io.containerd.grpc.v1.cri"

// runtimePlugin is the table that holds CRI's settings for containers from version 3 on.
const runtimePlugin = "io.containerd.cri.v1.runtime"

// containerdConfig holds the parts of config.toml that determine how to edit it.
type containerdConfig struct {
	Version  int            `toml:"version"`
	Disabled []string       `toml:"disabled_plugins"`
	Required []string       `toml:"required_plugins"`
	Plugins  map[string]any `toml:"plugins"`
}

// checkConvertible returns an error if a file of format version 1 needs more than a new version number. Later versions name each
// plugin in full, and containerd does not start if they have a short name.
func (c *containerdConfig) checkConvertible() error {
	if len(c.Plugins) > 0 {
		return errors.New("the file has format version 1: convert it to version 2, or remove it to use the defaults")
	}
	for _, name := range slices.Concat(c.Disabled, c.Required) {
		if !strings.HasPrefix(name, "io.containerd.") || strings.Count(name, ".") < 3 { // the rule of containerd 1, which is stricter
			return fmt.Errorf("the file has format version 1 and the short plugin name %q: in disabled_plugins and required_plugins, "+
				"write each name as TYPE.ID from ctr plugins ls, and add version = 2 as the first line", name)
		}
	}
	return nil
}

// setting is a value in the table of a CRI plugin.
type setting struct {
	value any
	path  []string
}

// handlerSetting is a value in the table of a runtime handler.
func handlerSetting(handler string, value any, path ...string) setting {
	return setting{value, append([]string{"containerd", "runtimes", handler}, path...)}
}

// configure returns a change that sets values in containerd's configuration. values receives the file's format version.
// It edits the main file, because before containerd 2.0 an imported file replaces a plugin's whole table.
func (r *runtimeInfo) configure(values func(version int) []setting) Change {
	return r.configurePlugin(runtimePlugin, values)
}

// configurePlugin is configure for one of the plugins into which version 3 of the format splits CRI.
func (r *runtimeInfo) configurePlugin(splitPlugin string, values func(version int) []setting) Change {
	return r.editConfig(func(text string, version int) (_ string, err error) {
		plugin := criPlugin
		if version > 2 {
			plugin = splitPlugin
		}
		for _, v := range values(version) {
			if text, err = setTOML(text, v.value, append([]string{"plugins", plugin}, v.path...)...); err != nil {
				return "", err
			}
		}
		return text, nil
	})
}

// editConfig returns a change of containerd's configuration. edit receives a file of format version 2 or later, and that version.
func (r *runtimeInfo) editConfig(edit func(text string, version int) (string, error)) Change {
	major, _, _ := parseVersion(r.version)
	return Change{File: r.configFile, Restart: true, Edit: func(text string) (string, error) {
		var c containerdConfig
		if err := toml.Unmarshal([]byte(text), &c); err != nil {
			return "", fmt.Errorf("invalid TOML: %w", err)
		}
		var err error
		if c.Version < 2 {
			if err := c.checkConvertible(); err != nil {
				return "", err
			}
			c.Version = min(max(major, 1)+1, 3) // containerd 1 reads version 2, and containerd 2 version 3
			if text, err = setTOML(text, c.Version, "version"); err != nil {
				return "", err
			}
		}
		return edit(text, c.Version)
	}}
}

// setPluginDir returns the change that sets containerd's CNI plugin directory.
func (r *runtimeInfo) setPluginDir(dir string) []Change {
	if r.name != "containerd" {
		return nil
	}
	return []Change{r.configure(func(version int) []setting {
		if version > 2 && len(r.config.CNI.BinDirs) > 0 {
			return []setting{{[]string{dir}, []string{"cni", "bin_dirs"}}}
		}
		return []setting{{dir, []string{"cni", "bin_dir"}}}
	})}
}

// withDriverChange attaches a change of the cgroup driver to a result. If pods are running it advises a drain instead, because the
// runtime would lose track of their cgroups.
func (r *runtimeInfo) withDriverChange(driver string, result Result) Result {
	name := r.config.Containerd.DefaultRuntimeName
	switch {
	case r.name != "containerd" || name == "":
		return result
	case slices.ContainsFunc(r.sandboxes, func(s *runtimeapi.PodSandbox) bool {
		return s.GetState() == runtimeapi.PodSandboxState_SANDBOX_READY
	}):
		result.Fix = "stop the pods first: nodelet drain; then run nodelet setup, or " + result.Fix
		return result
	}
	kind := cmp.Or(r.config.Containerd.Runtimes[name].Type, runcShim)
	return result.withChanges(r.configure(func(int) []setting {
		return []setting{
			// A handler in the file replaces the built-in one, including its type.
			handlerSetting(name, kind, "runtime_type"),
			handlerSetting(name, driver == config.CgroupDriverSystemd, "options", "SystemdCgroup"),
		}
	}))
}

// enableCRI enables the CRI plugin, which Docker's containerd packages disable.
func (r *runtimeInfo) enableCRI() Change {
	return Change{File: r.configFile, Restart: true, Edit: func(text string) (string, error) {
		var c containerdConfig
		if err := toml.Unmarshal([]byte(text), &c); err != nil {
			return "", fmt.Errorf("invalid TOML: %w", err)
		}
		others := slices.DeleteFunc(slices.Clone(c.Disabled), func(id string) bool { return id == "cri" || id == criPlugin })
		if len(others) == len(c.Disabled) {
			return text, nil
		}
		return setTOML(text, others, "disabled_plugins")
	}}
}
