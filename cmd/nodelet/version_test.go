package main

import (
	"runtime/debug"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestVersionSaysOnlyWhatIsKnown(t *testing.T) {
	fromGit := []debug.BuildSetting{
		{Key: "vcs.revision", Value: "5e2a91c0ffee"}, {Key: "vcs.time", Value: "2026-03-01T12:00:00Z"}, {Key: "vcs.modified", Value: "false"},
	}
	for _, tt := range []struct {
		version           string
		settings          []debug.BuildSetting
		prefix, treeState string
	}{
		{"v0.2.0+1730.g5e2a91c", fromGit, "v0.2.0+1730.g5e2a91c (commit 5e2a91c0ffee, 2026-03-01T12:00:00Z, go1", "clean"},
		{"v0.2.0+1730.g5e2a91c", nil, "v0.2.0+1730.g5e2a91c (commit 5e2a91c, go1", "clean"},
		{"v0.2.0+1730.g5e2a91c.dirty", nil, "v0.2.0+1730.g5e2a91c.dirty (commit 5e2a91c, go1", "dirty"},
		{"v0.2.0", nil, "v0.2.0 (go1", "unknown"},
	} {
		v := describeBuild(tt.version, tt.settings)
		require.True(t, strings.HasPrefix(v.text(), tt.prefix), v.text())
		require.Equal(t, tt.treeState, v.GitTreeState)
	}
}
