package testenv_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/test/testenv"
)

func TestFlavors(t *testing.T) {
	for selected, want := range map[string][]testenv.Flavor{"": {testenv.Debian, testenv.V2}, "debian": {testenv.Debian}, "v2": {testenv.V2}} {
		t.Setenv("TEST_CONTAINERD", selected)
		require.Equal(t, want, testenv.Flavors(t))
	}
}
