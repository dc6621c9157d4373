package node

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAddressesFollowTheMachine(t *testing.T) {
	a := NewAddresses([]string{"10.0.0.1"}, false)
	for _, step := range []struct {
		name, assigned, detected, want string
		changed                        bool
	}{
		{"a pod adds addresses", "10.0.0.100 10.0.0.1 fd00::1", "10.0.0.100 fd00::1", "10.0.0.1", false},
		{"the network is down", "", "127.0.0.1", "10.0.0.1", false},
		{"a new lease", "10.0.0.2", "10.0.0.2", "10.0.0.2", true},
		{"no change", "10.0.0.2", "10.0.0.2", "10.0.0.2", false},
		{"the first address returns", "10.0.0.2 10.0.0.1", "10.0.0.2", "10.0.0.1", true},
	} {
		require.Equal(t, step.changed, a.update(strings.Fields(step.assigned), strings.Fields(step.detected)), step.name)
		require.Equal(t, strings.Fields(step.want), a.Get(), step.name)
	}
}

func TestAddressAppearsAfterStartup(t *testing.T) {
	a := NewAddresses([]string{"127.0.0.1"}, false)
	require.True(t, a.update([]string{"10.0.0.1"}, []string{"10.0.0.1"}))
	require.Equal(t, []string{"10.0.0.1"}, a.Get())
}

func TestConfiguredAddressesStay(t *testing.T) {
	a := NewAddresses([]string{"203.0.113.7"}, true)
	require.False(t, a.Refresh())
	require.Equal(t, []string{"203.0.113.7"}, a.Get())
}
