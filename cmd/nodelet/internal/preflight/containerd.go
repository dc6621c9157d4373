package preflight

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/pelletier/go-toml/v2"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/apis/config"
)

// criPlugin is containerd's CRI service, all of which versions 1 and 2 of its configuration have there.
const criPlugin = "io.containerd.grpc.v1.cri"

// containerdConfig is what has to be known of a file before it is changed.
type containerdConfig struct {
	Version  int            `toml:"version"`
	Disabled []string       `toml:"disabled_plugins"`
	Plugins  map[string]any `toml:"plugins"`
}

// set is a value below the plug-in that runs pods.
type set struct {
	value any
	path  []string
}

// handlerSetting is a value in the table of a runtime handler.
func handlerSetting(handler string, value any, path ...string) set {
	return set{value, append([]string{"containerd", "runtimes", handler}, path...)}
}

// configure returns the change that sets values in containerd's configuration. values gets the
// version of the file. The file itself is changed and not one that it imports: until 2.0 what is
// imported replaces all that the file says of a plug-in.
func (r *found) configure(values func(version int) []set) Change {
	major, _, _ := parseVersion(r.version)
	return Change{File: r.file, Restart: true, Edit: func(text string) (string, error) {
		var c containerdConfig
		if err := toml.Unmarshal([]byte(text), &c); err != nil {
			return "", fmt.Errorf("it is not valid: %w", err)
		}
		var err error
		if c.Version < 2 {
			if len(c.Plugins) > 0 {
				return "", errors.New("it has version 1: convert it to version 2 by hand, or remove it to begin with the defaults")
			}
			c.Version = min(max(major, 1)+1, 3) // containerd 1 reads version 2, and containerd 2 version 3
			if text, err = setTOML(text, c.Version, "version"); err != nil {
				return "", err
			}
		}
		plugin := criPlugin
		if c.Version > 2 {
			plugin = "io.containerd.cri.v1.runtime"
		}
		for _, v := range values(c.Version) {
			if text, err = setTOML(text, v.value, append([]string{"plugins", plugin}, v.path...)...); err != nil {
				return "", err
			}
		}
		return text, nil
	}}
}

// findPlugins has the runtime look for CNI plug-ins in a directory.
func (r *found) findPlugins(dir string) []Change {
	if r.name != "containerd" {
		return nil
	}
	return []Change{r.configure(func(version int) []set {
		if version > 2 && len(r.config.CNI.BinDirs) > 0 {
			return []set{{[]string{dir}, []string{"cni", "bin_dirs"}}}
		}
		return []set{{dir, []string{"cni", "bin_dir"}}}
	})}
}

// drive adds to a result the change to another cgroup driver. Pods that are there would have their
// groups where the runtime no longer looks, so they have to end first.
func (r *found) drive(driver string, result Result) Result {
	name := r.config.Containerd.DefaultRuntimeName
	switch {
	case r.name != "containerd" || name == "":
		return result
	case slices.ContainsFunc(r.sandboxes, func(s *runtimeapi.PodSandbox) bool {
		return s.GetState() == runtimeapi.PodSandboxState_SANDBOX_READY
	}):
		result.Fix = "end the pods first: nodelet drain; then run nodelet setup, or " + result.Fix
		return result
	}
	kind := cmp.Or(r.config.Containerd.Runtimes[name].Type, runcShim)
	return result.by(r.configure(func(int) []set {
		return []set{
			// What a file says of a runtime replaces all of its defaults.
			handlerSetting(name, kind, "runtime_type"),
			handlerSetting(name, driver == config.CgroupDriverSystemd, "options", "SystemdCgroup"),
		}
	}))
}

// enableCRI is for packages of containerd that are made for Docker alone.
func (r *found) enableCRI() Change {
	return Change{File: r.file, Restart: true, Edit: func(text string) (string, error) {
		var c containerdConfig
		if err := toml.Unmarshal([]byte(text), &c); err != nil {
			return "", fmt.Errorf("it is not valid: %w", err)
		}
		others := slices.DeleteFunc(slices.Clone(c.Disabled), func(id string) bool { return id == "cri" || id == criPlugin })
		if len(others) == len(c.Disabled) {
			return text, nil
		}
		return setTOML(text, others, "disabled_plugins")
	}}
}
