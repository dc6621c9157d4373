package main

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/cmd/nodelet/internal/client"
)

func TestSudoHint(t *testing.T) {
	denied := fmt.Errorf("cannot lock: %w", syscall.EACCES)
	require.EqualError(t, withSudoHint(denied, 1000), "cannot lock: permission denied; run with sudo")
	require.Equal(t, denied, withSudoHint(denied, 0))
	socket := fmt.Errorf("nothing was deleted: %w", &client.PermissionError{})
	require.Equal(t, socket, withSudoHint(socket, 1000))
	require.Equal(t, io.EOF, withSudoHint(io.EOF, 1000))
}

func TestDebugUserSatisfiesRunAsNonRoot(t *testing.T) {
	p := &corev1.Pod{Spec: corev1.PodSpec{Containers: []corev1.Container{
		{Name: "app", SecurityContext: &corev1.SecurityContext{RunAsUser: new(int64(1000))}}, {Name: "other"},
	}}}
	user := func(profile, target string) *int64 {
		return (&debugFlags{profile: profile, target: target}).securityContext(p).RunAsUser
	}
	require.Nil(t, user("general", "app"))
	require.EqualValues(t, nobodyUID, *user("restricted", "other"))
	p.Spec.SecurityContext = &corev1.PodSecurityContext{RunAsNonRoot: new(true)}
	require.EqualValues(t, 1000, *user("baseline", ""))
	p.Spec.SecurityContext.RunAsUser = new(int64(7))
	require.Nil(t, user("general", "other"), "the pod's user applies")
}

// Advice for a command or flag that exists would hide it, or never be shown.
func TestAdviceIsOnlyForMissingCommandsAndFlags(t *testing.T) {
	for _, a := range adviceTable {
		parent, rest, err := root().Find(strings.Fields(a.parent))
		require.NoError(t, err)
		require.Empty(t, rest)
		for word := range strings.FieldsSeq(a.words) {
			if flag, is := strings.CutPrefix(word, "--"); is {
				require.Nil(t, parent.Flags().Lookup(flag), word)
				require.True(t, len(flag) > 1 || parent.Flags().ShorthandLookup(flag) == nil, word)
			} else if word != anyArgument {
				others := slices.DeleteFunc(slices.Clone(parent.Commands()), func(c *cobra.Command) bool { return c.Name() != word && !c.HasAlias(word) })
				require.Len(t, others, 1, word)
			}
		}
	}
}
