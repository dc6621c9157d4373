package setup_test

import (
	"cmp"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/cmd/nodelet/internal/preflight"
	"nodelet.dev/nodelet/cmd/nodelet/internal/setup"
	"nodelet.dev/nodelet/internal/apis/config"
)

func TestOnlyANewMachineGetsDefaults(t *testing.T) {
	const pod, network = "/var/lib/nodelet/pods/uid/etc-hosts", "/etc/cni/net.d/10-nodelet.conflist"
	for name, c := range map[string]struct{ existing, planned, configured, want string }{
		"new":                     {want: "Local None"},
		"pods wait for a network": {existing: pod, planned: network, want: "Local None"},
		"in use":                  {existing: pod, want: "Never None"},
		"set up before":           {existing: "/var/lib/nodelet/setup.json", planned: network, want: "Never None"},
		"in a cluster":            {configured: "kubeconfig: /etc/kubeconfig", want: "Never None"},
		"an explicit fallback":    {configured: "imagePullFallback: Never", want: "Never None"},
		"explicit access":         {configured: "routedAccess: All", want: "Local All"},
	} {
		m, reloaded := newMachine(t, t.TempDir()), false
		m.Reload = func() error { reloaded = true; return nil }
		m.put(cmp.Or(c.existing, "/other"), "{}")
		m.put("/config.yaml", "apiVersion: config.nodelet.dev/v1alpha1\nkind: NodeletConfiguration\n"+c.configured)
		sources := config.Sources{File: m.Root + "/config.yaml", Dir: m.Root + "/config.d"}
		loaded, err := config.Load(sources)
		require.NoError(t, err, name)
		p := setup.Plan{Files: []setup.File{{Path: cmp.Or(c.planned, "/another"), After: new("{}")}}}
		require.NoError(t, m.AddDefaults(&p, &loaded, "/config.d"))
		require.NoError(t, m.Apply(t.Context(), &p, func(string) {}))
		loaded, err = config.Load(sources)
		require.NoError(t, err, name)
		require.Equal(t, c.want, loaded.Config.ImagePullFallback+" "+loaded.Config.RoutedAccess, name)
		require.Equal(t, c.want != "Never None", reloaded, name)
	}
}

func TestTurningForwardingOnClosesTheUplink(t *testing.T) {
	const header, closed, router = "apiVersion: config.nodelet.dev/v1alpha1\nkind: NodeletConfiguration\n", "note: with blockUplink", "a router"
	for name, c := range map[string]struct {
		forwarding, configured, dropIn, note string
		writes                               bool
	}{
		"forwarding is off":    {forwarding: "0", note: closed, writes: true},
		"forwarding was on":    {forwarding: "1"},
		"in a cluster":         {forwarding: "0", configured: "kubeconfig: /etc/kubeconfig", note: router},
		"explicitly a router":  {forwarding: "0", configured: "blockUplinkRouting: false", note: router},
		"off again":            {forwarding: "0", dropIn: "blockUplinkRouting: true", note: closed},
		"the drop-in is empty": {forwarding: "0", dropIn: "# blockUplinkRouting: true", note: router},
	} {
		m := newMachine(t, t.TempDir())
		m.Reload = func() error { return nil }
		m.put("/var/lib/nodelet/setup.json", "{}") // the machine need not be new
		m.put(preflight.ForwardingSwitch, c.forwarding+"\n")
		m.put("/config.yaml", header+c.configured)
		if c.dropIn != "" {
			m.put("/config.d/00-uplink.yaml", header+c.dropIn)
		}
		sources := config.Sources{File: m.Root + "/config.yaml", Dir: m.Root + "/config.d"}
		loaded, err := config.Load(sources)
		require.NoError(t, err, name)
		p, err := m.Plan([]preflight.Result{{Changes: []preflight.Change{writeChange(preflight.ForwardingSwitch, "1\n")}}})
		require.NoError(t, err, name)
		require.NoError(t, m.AddDefaults(&p, &loaded, "/config.d"))
		require.Equal(t, c.writes, !p.Empty() && p.Files[0].Path == "/config.d/00-uplink.yaml", "%s: the setting precedes forwarding", name)
		require.Equal(t, c.note == "", len(p.Notes) == 0, name)
		require.Contains(t, p.String(), c.note, name)
		require.NoError(t, m.Apply(t.Context(), &p, func(string) {}))
		loaded, err = config.Load(sources)
		require.NoError(t, err, name)
		require.Equal(t, c.note == closed, loaded.Config.ClosesUplinks(), name)
	}
}
