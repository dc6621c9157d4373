package dns

import (
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"
)

// An ordinary user cannot create the namespace, and root cannot create an interface with this name. Both fail before
// there is a socket to close.
func TestOpenLinkReportsAnEarlyFailure(t *testing.T) {
	_, err := OpenLink("not/an/interface", netip.MustParseAddr("192.0.2.53"))
	require.ErrorContains(t, err, "cannot serve DNS on 192.0.2.53: cannot create ")
}
