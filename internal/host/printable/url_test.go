package printable

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestURL(t *testing.T) {
	for text, want := range map[string]string{
		"https://host/a@b":                              "https://host/a@b",
		"https://SECRET@host/a":                         "https://xxxxx@host/a",
		"http://SECRET:SECRET@host/a?SECRET&b=1#SECRET": "http://xxxxx@host/a?xxxxx#xxxxx",
		"http://host/%zz?SECRET":                        Mask,
	} {
		require.Equal(t, want, Origin(text))
		require.Equal(t, want, URL(want))
		require.Equal(t, "cannot fetch "+want+": EOF", URLs("cannot fetch "+text+": EOF"))
	}
	require.Equal(t, "/pods/a?b.yaml", Origin("/pods/a?b.yaml"))
}
