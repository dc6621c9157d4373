package apis

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestEveryTypeHasTheNameOfItsKind(t *testing.T) {
	for _, kind := range Kinds() {
		require.Equal(t, kind, KindOf(New(kind)))
	}
}
