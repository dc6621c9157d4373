package pod

import (
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCauseSurvivesWrapping(t *testing.T) {
	root, secret := errors.New("not found"), Awaited{Kind: "Secret", Name: "shop/db", Key: "user"}
	err := OperationError(ClassMissing, "FailedMount", "set up volume a", WithCause(root, Cause{Subject: "volume a", Awaited: secret}))
	require.EqualError(t, err, "cannot set up volume a: not found")
	for want, wrapped := range map[string]error{
		"not found (volume a)":                     err,
		"not found; create it (volume a)":          WithAdvice(err, "create it"),
		"not found (volume a); full":               JoinErrors([]error{nil, err, errors.New("full")}),
		"later: cannot set up volume a: not found": fmt.Errorf("later: %w", err),
	} {
		require.Equal(t, want, CauseOf(wrapped).String())
		require.Equal(t, "key user of Secret shop/db", CauseOf(wrapped).Awaited.String())
		require.Equal(t, ClassMissing, ClassOf(wrapped))
		require.ErrorIs(t, wrapped, root)
	}
	require.NoError(t, JoinErrors([]error{nil}))
}

func TestMessageOfAnOlderVersionIsShownAsItIs(t *testing.T) {
	const stored = `cannot pull image "a": failed to resolve image: EOF`
	require.Equal(t, stored, Wait{Message: stored}.Why())
}
