package setup

import (
	"os"
	"path/filepath"
	"slices"

	"nodelet.dev/nodelet/cmd/nodelet/internal/preflight"
	"nodelet.dev/nodelet/internal/apis/config"
)

// dropInName sorts first, so that the administrator's drop-ins override it.
const dropInName = "00-setup.yaml"

const dropInHeader = `# Written by nodelet setup. Edit these settings here: this file overrides config.yaml.
apiVersion: config.nodelet.dev/v1alpha1
kind: NodeletConfiguration
`

// AddDefaults adds a drop-in with the settings for a new standalone machine to a plan. They are not nodelet's
// defaults, because they would change the behaviour of existing machines. Explicit settings are kept.
func (m Machine) AddDefaults(p *Plan, l *config.Loaded, dropInDir string) error {
	if dropInDir == "" || l.Config.JoinsCluster() || !m.isNew(p) || l.Origins["imagePullFallback"].Kind != config.FromDefault {
		return nil
	}
	const text = "imagePullFallback: " + config.PullFallbackLocal + " # use the local image if its registry is unreachable\n"
	path := filepath.Join(dropInDir, dropInName)
	existing, err := m.readFile(path)
	if err == nil && existing == nil {
		// It comes first, because the machine is no longer new after any other step.
		p.Files = slices.Insert(p.Files, 0, File{Path: path, After: new(dropInHeader + text), Reload: true})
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
