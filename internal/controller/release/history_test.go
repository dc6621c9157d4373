package release

import (
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/apps"
)

func TestHistoryIsBoundedAndHasNoSecretValue(t *testing.T) {
	n := newNode()
	for i := range releasesMax + 5 {
		n.deliver(map[string]string{"/m": fmt.Sprintf("{apiVersion: v1, kind: Secret, metadata: {name: s}, stringData: {k: hunter%d}}", i)})
	}
	releases := n.Histories()[0].Releases
	require.Len(t, releases, releasesMax)
	require.Equal(t, apps.Release{
		Number: 25, Time: time.Unix(1, 0), Images: []string{},
		Changed: []string{"secret/s"}, Result: apps.RolloutProgressing,
		ManifestDigest: ManifestDigest(contents(&n.inForce)),
	}, releases[releasesMax-1])
	stored, err := json.Marshal(n.TakeUnsaved())
	require.NoError(t, err)
	require.NotContains(t, string(stored), "hunter")

	for i := range removedMax + 5 {
		n.deliver(map[string]string{fmt.Sprint("/", i): fmt.Sprintf("{apiVersion: v1, kind: Secret, metadata: {name: s%d}}", i)})
	}
	require.Len(t, n.Histories(), removedMax+1)
}

func TestObserveRecordsTheOutcomeOnlyOfASyncedSource(t *testing.T) {
	n, files := newNode(), map[string]string{"/m": web("a")}
	n.deliver(files)
	n.restart()
	n.Observe(nil)
	require.Equal(t, apps.RolloutProgressing, n.Histories()[0].Releases[0].Result)
	n.deliver(files)
	n.Observe(nil)
	require.Equal(t, apps.RolloutComplete, n.Histories()[0].Releases[0].Result)
}
