package local

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestImageOfGoodRevisionIsInUse(t *testing.T) {
	owners := map[string][]string{"sha256:a": {"deployment/web"}, "app@sha256:b": {"deployment/web"}, "app:1": {"job/once"}}
	for _, image := range []Image{{ID: "sha256:a"}, {RepoDigests: []string{"app@sha256:b"}}} {
		image.addRevisions(owners)
		require.ErrorContains(t, image.removable("app"), "a good revision of deployment/web needs it")
	}
	moved := Image{ID: "sha256:c", Names: []string{"app:1"}}
	moved.addRevisions(owners)
	require.NoError(t, moved.removable("app:1"))
}
