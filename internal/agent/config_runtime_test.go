package agent

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/node"
)

func TestOnlyAStandaloneNodeServesDNS(t *testing.T) {
	require.True(t, dnsOptions(config.Default(), node.Info{}, "nodelet").Serve)
	for name, change := range map[string]func(*config.Configuration){
		"in a cluster":    func(c *config.Configuration) { c.Kubeconfig = "/kubeconfig" },
		"with clusterDNS": func(c *config.Configuration) { c.ClusterDNS = []string{"192.0.2.53"} },
		"Services off":    func(c *config.Configuration) { c.Services.Enabled = new(false) },
		"no domain":       func(c *config.Configuration) { c.ClusterDomain = "" },
	} {
		c := config.Default()
		change(&c)
		require.False(t, dnsOptions(c, node.Info{}, "nodelet").Serve, name)
	}
}
