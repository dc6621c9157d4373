// Package criinfo parses the info map of containerd's verbose CRI status.
package criinfo

import (
	"cmp"
	"encoding/json"
	"strings"
)

// BinaryOption is the runc shim's option that names the OCI runtime binary.
const BinaryOption = "BinaryName"

// Config is a subset of the CRI configuration of containerd 1.6 to 2.4. Fields that a runtime does not report are empty.
type Config struct {
	SandboxImage string `json:"sandboxImage"` // until 1.7
	CNI          struct {
		BinDir  string   `json:"binDir"`  // until 2.0
		BinDirs []string `json:"binDirs"` // since 2.1
		ConfDir string   `json:"confDir"`
	} `json:"cni"`
	Containerd struct {
		DefaultRuntimeName string `json:"defaultRuntimeName"`
		Runtimes           map[string]struct {
			Type    string         `json:"runtimeType"`
			Options map[string]any `json:"options"`
		} `json:"runtimes"`
	} `json:"containerd"`
	ContainerdRootDir string `json:"containerdRootDir"`
	// StatsCollectPeriod is a number until 1.7, where it concerns snapshots, and a duration since 2.3.
	StatsCollectPeriod json.RawMessage `json:"statsCollectPeriod"`
}

// Parse returns the configuration in a verbose status, or the zero value if its format is unknown.
func Parse(info map[string]string) Config {
	var c Config
	if err := json.Unmarshal([]byte(info["config"]), &c); err != nil {
		return Config{}
	}
	return c
}

// CgroupDriver returns the default handler's driver, "systemd" or "cgroupfs", or "" if that handler is not reported.
func (c Config) CgroupDriver() string {
	handler, known := c.Containerd.Runtimes[c.Containerd.DefaultRuntimeName]
	if !known {
		return ""
	}
	if on, _ := handler.Options["SystemdCgroup"].(bool); on {
		return "systemd"
	}
	return "cgroupfs"
}

// Binary returns a handler's OCI runtime binary, or "" for the shim's default.
func (c Config) Binary(handler string) string {
	name, _ := c.Containerd.Runtimes[handler].Options[BinaryOption].(string)
	return name
}

// CPUSamplePeriod reports whether the runtime samples the CPU time of all containers in the background, and returns the
// configured period. The period is "" for the default of one second.
func (c Config) CPUSamplePeriod() (period string, samples bool) {
	err := json.Unmarshal(c.StatsCollectPeriod, &period)
	return period, err == nil
}

// CNIConfDir returns the CNI configuration directory, or containerd's default.
func (c Config) CNIConfDir() string { return cmp.Or(c.CNI.ConfDir, "/etc/cni/net.d") }

// CNIBinDirs returns the CNI plugin directories, or containerd's default.
func (c Config) CNIBinDirs() []string {
	if len(c.CNI.BinDirs) > 0 {
		return c.CNI.BinDirs
	}
	return []string{cmp.Or(c.CNI.BinDir, "/opt/cni/bin")}
}

// NetworkProblem returns the error of the last CNI configuration load, or else the NetworkReady condition's message,
// which is less specific.
func NetworkProblem(message string, info map[string]string) string {
	if load := strings.Trim(info["lastCNILoadStatus"], `"`); load != "" && load != "OK" {
		return load
	}
	return message
}
