package volumes

import (
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/types"
)

func TestHostsOrderDiffersBetweenPods(t *testing.T) {
	const own, a, b = "10.1.0.1\tdb-0.db\n", "10.1.0.1\tdb\n", "10.1.0.2\tdb\n"
	seen := map[string]bool{}
	for i := range 20 {
		seen[shuffleHosts(own+a+b, types.UID(strconv.Itoa(i)))] = true
	}
	require.Equal(t, map[string]bool{own + a + b: true, own + b + a: true}, seen)
}
