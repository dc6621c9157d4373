package preflight

import (
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2"
	"k8s.io/utils/ptr"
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
		// Any of these but its default makes containerd pull without its transfer service.
		LocalPull     bool  `toml:"use_local_image_pull"`
		DiscardLayers bool  `toml:"discard_unpacked_layers"`
		SyncFS        bool  `toml:"image_pull_with_sync_fs"`
		NoAnnotations *bool `toml:"disable_snapshot_annotations"`
		MaxDownloads  *int  `toml:"max_concurrent_downloads"`
	} `toml:"plugins"`
}

// registrySettings summarizes the configuration and the files that it imports.
type registrySettings struct {
	// configPath is config_path, and file the file that sets it.
	configPath, file string
	// own are the older tables that exclude config_path, and ownFile is the last file that has one.
	own     []string
	ownFile string
	// localPull is set if containerd pulls without its transfer service.
	localPull bool
}

// checkRegistries checks that containerd reads hostsDir. It reads the files, because containerd 2 does not report the setting.
func (r *runtimeInfo) checkRegistries(m Machine) []Result {
	const name = "registries"
	if r.name != "containerd" {
		return nil
	}
	s := r.readRegistrySettings(m)
	configPath, dirs := s.configPath, filepath.SplitList(s.configPath)
	entries, _ := os.ReadDir(m.path(hostsDir)) // it is optional
	switch {
	case len(dirs) > 1 && r.pullsWithTransferService(s): // it takes the list for one directory
		result := warn(name, "set it to one directory in "+s.file+", then: systemctl restart containerd",
			"containerd %s ignores every hosts.toml, because config_path is a list: %s", r.version, configPath)
		if s.file == r.configFile && slices.Contains(dirs, hostsDir) {
			result = r.withHostsDir(result)
		}
		return []Result{result}
	case slices.Contains(dirs, hostsDir), configPath != "" && len(entries) == 0:
		return []Result{ok(name, "settings in %s", configPath)}
	case configPath != "":
		return []Result{warn(name, "move them to "+configPath, "containerd ignores the settings in %s", hostsDir)}
	case len(s.own) > 0:
		return []Result{warn(name,
			"move them to "+hostsDir+"/HOST/hosts.toml, and logins to /var/lib/nodelet/config.json; then run nodelet setup; "+
				"see nodelet help container-images",
			"containerd ignores %s, because %s has settings of its own: %s", hostsDir, s.ownFile, strings.Join(s.own, ", "))}
	}
	result := ok(name, "no settings; after nodelet setup, containerd reads them from %s", hostsDir)
	if len(entries) > 0 {
		result = warn(name, "run nodelet setup", "containerd ignores the settings in %s", hostsDir)
	}
	return []Result{r.withHostsDir(result)}
}

// withHostsDir attaches the change that sets config_path. Pods run without it.
func (r *runtimeInfo) withHostsDir(result Result) Result {
	result.Optional = true
	return result.withChanges(r.configurePlugin(imagesPlugin, func(int) []setting {
		return []setting{{hostsDir, []string{"registry", "config_path"}}}
	}))
}

func (r *runtimeInfo) pullsWithTransferService(s registrySettings) bool {
	major, minor, _ := parseVersion(r.version)
	return (major > 2 || major == 2 && minor >= 1) && !s.localPull && len(s.own) == 0
}

func (r *runtimeInfo) readRegistrySettings(m Machine) (s registrySettings) {
	const defaultDownloads = 3
	read := func(path string) (imports []string) {
		var c registryConfig
		_ = toml.Unmarshal([]byte(m.readFile(path)), &c)              // the edit reports invalid TOML
		for _, id := range []string{"cri", criPlugin, imagesPlugin} { // by format version
			plugin := c.Plugins[id]
			if plugin.Registry.ConfigPath != "" { // an import overrides the main file
				s.configPath, s.file = plugin.Registry.ConfigPath, path
			}
			s.localPull = s.localPull || plugin.LocalPull || plugin.DiscardLayers || plugin.SyncFS ||
				!ptr.Deref(plugin.NoAnnotations, true) || ptr.Deref(plugin.MaxDownloads, defaultDownloads) != defaultDownloads
			for host := range plugin.Registry.Mirrors {
				s.own, s.ownFile = append(s.own, dotted([]string{"registry", "mirrors", host})), path
			}
			for host := range plugin.Registry.Configs {
				s.own, s.ownFile = append(s.own, dotted([]string{"registry", "configs", host})), path
			}
		}
		return c.Imports
	}
	imports := read(r.configFile)
	if major, _, _ := parseVersion(r.version); imports == nil && major >= 2 {
		imports = []string{"/etc/containerd/conf.d/*.toml"} // the default of 2.4.4, which patch releases bring to older branches
	}
	for _, pattern := range imports {
		if !filepath.IsAbs(pattern) {
			pattern = filepath.Join(filepath.Dir(r.configFile), pattern)
		}
		for _, path := range m.glob(pattern) { // containerd has accepted the pattern
			read(path)
		}
	}
	s.own = slices.Compact(slices.Sorted(slices.Values(s.own)))
	return s
}
