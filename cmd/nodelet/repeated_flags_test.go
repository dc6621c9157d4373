package main

import (
	"strings"
	"testing"

	"github.com/spf13/pflag"
	"github.com/stretchr/testify/require"
)

// TestNoCommandDropsAnArgument covers every command and flag, including future ones.
func TestNoCommandDropsAnArgument(t *testing.T) {
	for _, cmd := range visible(root()) {
		if !cmd.HasSubCommands() && !strings.Contains(cmd.Use, "...") {
			allowed := 0
			switch {
			case cmd.Name() == "logs":
				allowed = 2
			case cmd.Use != cmd.Name() && !strings.Contains(cmd.Use, " -f "):
				allowed = 1
			}
			require.Error(t, cmd.ValidateArgs([]string{"a", "b", "c"}[:allowed+1]), cmd.CommandPath())
		}
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			var warning strings.Builder
			cmd.SetErr(&warning)
			err := checkRepeatedFlags(cmd, []string{"--" + f.Name + "=0", "--" + f.Name + "=1"})
			_, isList := f.Value.(pflag.SliceValue)
			require.Equal(t, !isList, err != nil || warning.Len() > 0, "%s --%s", cmd.CommandPath(), f.Name)
			require.False(t, f.Changed)
		})
	}
}
