package printable

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestBytes(t *testing.T) {
	for bytes, want := range map[uint64]string{0: "0 B", 1023: "1023 B", 1024: "1.0 KiB", 5 << 20: "5.0 MiB", 1 << 40: "1.0 TiB", 5000 << 40: "5000.0 TiB"} {
		require.Equal(t, want, Bytes(bytes))
	}
}

func TestCount(t *testing.T) {
	for n, want := range []string{"0 pods", "1 pod", "2 pods"} {
		require.Equal(t, want, Count(n, "pod"))
	}
}
