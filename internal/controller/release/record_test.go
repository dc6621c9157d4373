package release

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/source"
)

// An earlier nodelet kept no history, and ran a hook that is a Pod as a bare one.
func TestApplicationOfEarlierNodeletRunsNoHook(t *testing.T) {
	pods := hook("Pod", "seed", "pre-install") + hook("Pod", "migrate", "pre-install,pre-upgrade")
	for image, want := range map[string]string{"a": "pod/seed@0 pod/migrate@0", "b": "pod/seed@0 job/backup@1 job/migrate@1"} {
		n, stored := newNode(), source.Parse("/m", []byte(chart("a")+pods)).Objects
		n.released[objects.RefOf(stored[0])] = true
		n.Stage = NewStage(n, nil, map[string]map[string][]objects.Object{objects.FileSource: {"/m": stored}})
		require.Equal(t, want, n.deliver(map[string]string{"/m": chart(image) + pods}))
	}
}
