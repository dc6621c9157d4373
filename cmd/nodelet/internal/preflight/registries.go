package preflight

import (
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2"
)

// hostsDir is where containerd's documentation puts the settings of each registry: its CA, its mirrors and plain HTTP.
const hostsDir = "/etc/containerd/certs.d"

// imagesPlugin has the registry table from version 3 of containerd's configuration on.
const imagesPlugin = "io.containerd.cri.v1.images"

// registryConfig holds the parts of config.toml that concern registries.
type registryConfig struct {
	Imports []string `toml:"imports"`
	Plugins map[string]struct {
		Registry struct {
			ConfigPath string              `toml:"config_path"`
			Mirrors    map[string]struct{} `toml:"mirrors"`
			Configs    map[string]struct{} `toml:"configs"`
		} `toml:"registry"`
	} `toml:"plugins"`
}

// checkRegistries checks that containerd reads hostsDir. It reads the files, because containerd 2 does not report the setting.
func (r *runtimeInfo) checkRegistries(m Machine) []Result {
	const name = "registries"
	if r.name != "containerd" {
		return nil
	}
	configPath, own := r.registrySettings(m)
	entries, _ := os.ReadDir(m.path(hostsDir)) // it is optional
	switch {
	case slices.Contains(filepath.SplitList(configPath), hostsDir), configPath != "" && len(entries) == 0:
		return []Result{ok(name, "settings in %s", configPath)}
	case configPath != "":
		return []Result{warn(name, "move them to "+configPath, "containerd ignores the settings in %s", hostsDir)}
	case len(own) > 0:
		return []Result{warn(name,
			"move them to "+hostsDir+"/HOST/hosts.toml, and logins to a pull secret; then run nodelet setup; see nodelet help container-images",
			"containerd ignores %s, because %s has settings of its own: %s", hostsDir, r.configFile, strings.Join(own, ", "))}
	}
	result := ok(name, "no settings; after nodelet setup, containerd reads them from %s", hostsDir)
	if len(entries) > 0 {
		result = warn(name, "run nodelet setup", "containerd ignores the settings in %s", hostsDir)
	}
	return []Result{result.withChanges(r.configurePlugin(imagesPlugin, func(int) []setting {
		return []setting{{hostsDir, []string{"registry", "config_path"}}}
	}))}
}

// registrySettings returns config_path, and the older tables that exclude it, from the configuration and the files that it imports.
func (r *runtimeInfo) registrySettings(m Machine) (configPath string, own []string) {
	read := func(path string) (imports []string) {
		var c registryConfig
		_ = toml.Unmarshal([]byte(m.readFile(path)), &c) // the edit reports invalid TOML
		for _, plugin := range c.Plugins {
			configPath = max(configPath, plugin.Registry.ConfigPath)
			for host := range plugin.Registry.Mirrors {
				own = append(own, dotted([]string{"registry", "mirrors", host}))
			}
			for host := range plugin.Registry.Configs {
				own = append(own, dotted([]string{"registry", "configs", host}))
			}
		}
		return c.Imports
	}
	for _, pattern := range read(r.configFile) {
		if !filepath.IsAbs(pattern) {
			pattern = filepath.Join(filepath.Dir(r.configFile), pattern)
		}
		paths, _ := filepath.Glob(m.path(pattern)) // containerd has accepted the pattern
		for _, path := range paths {
			read(strings.TrimPrefix(path, m.Root))
		}
	}
	slices.Sort(own)
	return configPath, slices.Compact(own)
}
