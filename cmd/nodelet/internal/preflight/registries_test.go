package preflight

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRegistriesCheck(t *testing.T) {
	const (
		v2, v3 = "version = 2\n[plugins.'io.containerd.grpc.v1.cri'.registry]\n", "version = 3\n[plugins.'io.containerd.cri.v1.images'.registry]\n"
		set    = "  config_path = '/etc/containerd/certs.d'\n"
		mirror = "mirrors.'docker.io'.endpoint = ['https://mirror.example.com']\n"
		hosts  = hostsDir + "/r/hosts.toml"
		dropIn = "/etc/containerd/conf.d/mirror.toml"
	)
	for name, c := range map[string]struct {
		files           files
		status          Status
		message, edited string
	}{
		"version 2":       {files{containerdToml: v2}, OK, "no settings", v2 + set},
		"version 3":       {files{containerdToml: v3, hosts: "x"}, Warn, "ignores the settings in", v3 + set},
		"set":             {files{containerdToml: v3 + set, hosts: "x"}, OK, "settings in " + hostsDir, ""},
		"other path":      {files{containerdToml: v3 + "config_path = '/x'", hosts: "x"}, Warn, "ignores the settings in", ""},
		"mirror":          {files{containerdToml: v2 + mirror}, Warn, `registry.mirrors."docker.io"`, ""},
		"imported mirror": {files{containerdToml: "imports = ['d/*']", "/etc/containerd/d/a": v2 + mirror}, Warn, "settings of its own", ""},
		"drop-in":         {files{containerdToml: v3, dropIn: v3 + mirror}, Warn, dropIn + " has settings of its own", ""},
		"only a drop-in":  {files{dropIn: v3 + mirror}, Warn, "settings of its own", ""},
		"no imports":      {files{containerdToml: "imports = []\n" + v3, dropIn: v3 + mirror}, OK, "no settings", "imports = []\n" + v3 + set},
	} {
		m := c.files.machine(t)
		results := (&runtimeInfo{name: "containerd", version: "2.1.0", configFile: containerdToml}).checkRegistries(m)
		require.Equal(t, c.status, results[0].Status, name)
		require.Contains(t, results[0].Message, c.message, name)
		edited, _, err := applyChanges(m, results)
		require.NoError(t, err)
		require.Equal(t, c.edited, edited[containerdToml], name)
	}
}

func TestConfigPathList(t *testing.T) {
	const (
		images = "version = 3\n[plugins.'io.containerd.cri.v1.images']\n"
		table  = "[plugins.'io.containerd.cri.v1.images'.registry]\n"
		list   = table + "config_path = '/etc/containerd/certs.d:/etc/docker/certs.d'\n"
	)
	for name, c := range map[string]struct {
		version string
		files   files
		status  Status
		edited  string
	}{
		"2.0":               {"2.0.5", files{containerdToml: images + list}, OK, ""},
		"2.1":               {"2.1.0", files{containerdToml: images + list}, Warn, images + table + "config_path = '/etc/containerd/certs.d'\n"},
		"local pull":        {"2.2.1", files{containerdToml: images + "use_local_image_pull = true\n" + list}, OK, ""},
		"implied local":     {"2.2.1", files{containerdToml: images + "max_concurrent_downloads = 5\n" + list}, OK, ""},
		"other directories": {"2.2.1", files{containerdToml: images + table + "config_path = '/a:/b'"}, Warn, ""},
		"imported": {
			"2.2.1", files{containerdToml: "imports = ['a.toml']", "/etc/containerd/a.toml": images + "max_concurrent_downloads = 3\n" + list}, Warn, "",
		},
	} {
		m := c.files.machine(t)
		results := (&runtimeInfo{name: "containerd", version: c.version, configFile: containerdToml}).checkRegistries(m)
		require.Equal(t, c.status, results[0].Status, name)
		edited, _, err := applyChanges(m, results)
		require.NoError(t, err)
		require.Equal(t, c.edited, edited[containerdToml], name)
	}
}
