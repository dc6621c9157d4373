package main

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/config"
)

func TestFlagsShowConfigDefaults(t *testing.T) {
	l, err := config.Load(config.Sources{})
	require.NoError(t, err)
	defaults := map[string]string{}
	for _, f := range l.Fields(true) {
		defaults[f.Field] = fmt.Sprint(f.Value)
	}
	flags := runCommand().Flags()
	for _, s := range config.Settings() {
		if !s.Number {
			require.Equal(t, defaults[s.Field], flags.Lookup(s.Flag).DefValue, s.Flag)
		}
	}
}

// The whole command tree is built on every invocation, so it adds to the startup time.
func TestBuildingCommandsIsCheap(t *testing.T) {
	require.Less(t, testing.AllocsPerRun(5, func() { root() }), 4000.0)
}
