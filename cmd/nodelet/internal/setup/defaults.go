package setup

import (
	"os"
	"path/filepath"
	"slices"

	"nodelet.dev/nodelet/cmd/nodelet/internal/preflight"
	"nodelet.dev/nodelet/internal/apis/config"
)

// The drop-ins sort first, so that the administrator's drop-ins override them.
const (
	defaultsDropIn = "00-setup.yaml"
	uplinkDropIn   = "00-uplink.yaml"
)

const dropInHeader = `# Written by nodelet setup. Edit these settings here: this file overrides config.yaml.
apiVersion: config.nodelet.dev/v1alpha1
kind: NodeletConfiguration
`

// The notes of a plan that turns forwarding on.
const (
	routerNote = "forwarding makes this machine a router between its networks: unless a firewall prevents it, " +
		"a neighbor on one network can reach the others; see nodelet help security"
	closedUplinkNote = "with blockUplinkRouting, the agent lets no new connection be routed from the uplink to another network; " +
		"published ports stay open; see nodelet help security"
)

// AddDefaults adds drop-ins with the settings for a standalone machine to a plan. They are not nodelet's
// defaults, because they would change the behaviour of existing machines. Explicit settings are kept.
func (m Machine) AddDefaults(p *Plan, l *config.Loaded, dropInDir string) error {
	maySet := func(field string) bool {
		return dropInDir != "" && !l.Config.JoinsCluster() && l.Origins[field].Kind == config.FromDefault
	}
	if lastChange(p.Files, preflight.ForwardingSwitch) >= 0 {
		note := routerNote
		if maySet("blockUplinkRouting") {
			const text = "blockUplinkRouting: true # route no new connection from the uplink to another network\n"
			if err := m.addDropIn(p, filepath.Join(dropInDir, uplinkDropIn), text); err != nil {
				return err
			}
		}
		if l.Config.ClosesUplinks() || lastChange(p.Files, filepath.Join(dropInDir, uplinkDropIn)) >= 0 {
			note = closedUplinkNote
		}
		p.Notes = append(p.Notes, note)
	}
	if maySet("imagePullFallback") && m.isNew(p) {
		const text = "imagePullFallback: " + config.PullFallbackLocal + " # use the local image if its registry is unreachable\n"
		return m.addDropIn(p, filepath.Join(dropInDir, defaultsDropIn), text)
	}
	return nil
}

// addDropIn creates a drop-in unless it exists. It comes first, because the other steps remove the reason for it: afterwards the
// machine is no longer new, and forwarding is on.
func (m Machine) addDropIn(p *Plan, path, settings string) error {
	existing, err := m.readFile(path)
	if err == nil && existing == nil {
		p.Files = slices.Insert(p.Files, 0, File{Path: path, After: new(dropInHeader + settings), Reload: true})
	}
	return err
}

// isNew reports whether the machine has never been set up, and has no pods or no network for them.
func (m Machine) isNew(p *Plan) bool {
	if journal, err := m.readFile(m.journalPath()); err != nil || journal != nil {
		return false
	}
	pods, _ := os.ReadDir(filepath.Join(m.Root, m.JournalDir, "pods")) // missing before the first pod
	return len(pods) == 0 || slices.ContainsFunc(p.Files, func(f File) bool { return filepath.Base(f.Path) == preflight.NetworkFile })
}
