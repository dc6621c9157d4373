package preflight

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/host/criinfo"
	"nodelet.dev/nodelet/internal/host/filetree"
	"nodelet.dev/nodelet/internal/host/readlimit"
)

type cniPlugin struct {
	Type             string `json:"type"`
	Bridge           string `json:"bridge"`
	IsGateway        bool   `json:"isGateway"`
	IsDefaultGateway bool   `json:"isDefaultGateway"`
	IPAM             ipam   `json:"ipam"`
	// MTU is not decoded, because each plugin chooses its type.
	MTU json.RawMessage `json:"mtu"`
}

// ipam is a plugin's address management. Subnet and Ranges are not decoded, because each type chooses their form.
type ipam struct {
	Type   string          `json:"type"`
	Subnet json.RawMessage `json:"subnet"`
	Ranges json.RawMessage `json:"ranges"`
}

// cniNetwork is a network configuration: a list, or one plug-in by itself.
type cniNetwork struct {
	cniPlugin

	Name    string      `json:"name"`
	Plugins []cniPlugin `json:"plugins"`

	file string
}

// checkNetwork checks the CNI configuration and plugins. The runtime's NetworkReady condition is less specific, so it is
// reported only if both pass.
func (r *runtimeInfo) checkNetwork(m Machine) []Result {
	conf, network := checkCNIConfig(m, r.config.CNIConfDir())
	results := []Result{conf}
	if conf.Status != Fail || conf.Changes != nil {
		results = append(results, r.checkCNIPlugins(m, network))
	}
	if slices.ContainsFunc(results, func(r Result) bool { return r.Status == Fail }) {
		return results
	}
	results = append(results, checkMTU(m, network)...)
	ready, message := condition(r.status, runtimeapi.NetworkReady)
	if ready {
		return append(results, ok("network", "ready"))
	}
	message = criinfo.NetworkProblem(message, r.status.GetInfo())
	return append(results, fail("network", "check the runtime's log and restart it: journalctl -u containerd; systemctl restart containerd",
		"%s reports that the network is not ready: %s", r.name, message))
}

// checkCNIConfig checks the network configuration that the runtime uses: the first file by name.
func checkCNIConfig(m Machine, dir string) (Result, cniNetwork) {
	const name = "cni config"
	missingFix := fmt.Sprintf("write one: %s/10-bridge.conflist with the plugins bridge and portmap, or install a network add-on", dir)
	entries, err := os.ReadDir(m.path(dir))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fail(name, "run it with sudo", "cannot read %s: %v", dir, filetree.WithoutPath(err)), cniNetwork{}
	}
	var files []string
	for _, e := range entries {
		if slices.Contains([]string{".conf", ".conflist", ".json"}, filepath.Ext(e.Name())) {
			files = append(files, filepath.Join(dir, e.Name()))
		}
	}
	if len(files) == 0 {
		return newNetwork(m, dir, fail(name, missingFix, "no network configuration in %s", dir))
	}
	file := files[0]
	text, err := readlimit.File(m.path(file), readlimit.System)
	if err != nil {
		return fail(name, "run it with sudo", "cannot read %s: %v", file, filetree.WithoutPath(err)), cniNetwork{}
	}
	network := cniNetwork{file: file}
	err = json.Unmarshal(text, &network)
	invalidFix := "correct the file; the runtime uses only the first file by name"
	switch {
	case err != nil:
		return fail(name, invalidFix, "cannot use %s: %v", errorPosition(file, text, err), err), network
	case filepath.Ext(file) == ".conflist" && len(network.Plugins) == 0:
		return fail(name, invalidFix, "cannot use %s: it has no plugins", file), network
	case filepath.Ext(file) != ".conflist" && network.Type == "":
		return fail(name, invalidFix, "cannot use %s: the type field is missing", file), network
	}
	message := fmt.Sprintf("network %s from %s", cmp.Or(network.Name, "without a name"), file)
	if more := len(files) - 1; more > 0 {
		message += fmt.Sprintf(" (%d more ignored)", more)
	}
	return ok(name, "%s", message), network
}

// errorPosition returns the position of a JSON error as file:line:column.
func errorPosition(file string, text []byte, err error) string {
	offset := int64(-1)
	if e, is := errors.AsType[*json.SyntaxError](err); is {
		offset = e.Offset
	} else if e, is := errors.AsType[*json.UnmarshalTypeError](err); is {
		offset = e.Offset
	}
	if offset < 1 || offset > int64(len(text)) {
		return file
	}
	before := text[:offset-1] // the offset points past the error
	return fmt.Sprintf("%s:%d:%d", file, bytes.Count(before, []byte("\n"))+1, len(before)-bytes.LastIndexByte(before, '\n'))
}

// checkCNIPlugins checks that a network's plugins are installed, including loopback, which containerd adds to every pod.
func (r *runtimeInfo) checkCNIPlugins(m Machine, network cniNetwork) Result {
	const name = "cni plugins"
	dirs, file := r.config.CNIBinDirs(), r.configFile
	list := network.Plugins
	if len(list) == 0 {
		list = []cniPlugin{network.cniPlugin}
	}
	required := []string{"loopback"}
	for _, p := range list {
		for _, kind := range []string{p.Type, p.IPAM.Type} {
			if kind != "" && !slices.Contains(required, kind) {
				required = append(required, kind)
			}
		}
	}
	slices.Sort(required)
	missing := missingPlugins(m, required, dirs)
	if len(missing) == 0 {
		return ok(name, "%s in %s", strings.Join(required, ", "), strings.Join(dirs, ", "))
	}
	fix := "install the package containernetworking-plugins, and set the CNI bin_dir to its directory in " + file
	var changes []Change
	for _, other := range []string{"/usr/lib/cni", "/opt/cni/bin", "/usr/libexec/cni"} {
		if len(missingPlugins(m, required, []string{other})) == 0 {
			fix = fmt.Sprintf("they are in %s: set the CNI bin_dir to that directory in %s, then: systemctl restart containerd", other, file)
			changes = r.setPluginDir(other)
			break
		}
	}
	return fail(name, fix, "%s not found in %s", strings.Join(missing, ", "), strings.Join(dirs, ", ")).withChanges(changes...)
}

// missingPlugins returns the plugins that have no executable in any of the directories.
func missingPlugins(m Machine, plugins, dirs []string) []string {
	return slices.DeleteFunc(slices.Clone(plugins), func(plugin string) bool {
		return slices.ContainsFunc(dirs, func(dir string) bool {
			info, err := os.Stat(m.path(filepath.Join(dir, plugin)))
			return err == nil && info.Mode().IsRegular() && info.Mode()&0o111 != 0
		})
	})
}
