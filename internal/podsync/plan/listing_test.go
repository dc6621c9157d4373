package plan

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/pod"
)

// A start can fail because an earlier start has taken effect, whose program may have renamed files before the listing.
func TestOnlyASuccessfulStartRecordsItsListing(t *testing.T) {
	r := Result{Action: Action{Op: OpStartContainer, Container: "web", ID: "web-0", ListsVolumes: true}, Hashes: "hash"}
	require.Equal(t, "hash", applyStart(pod.ContainerRecord{}, r, pod.Timestamp{}).Baseline.Listing.Hashes)
	r.Err = errors.New("the container is running")
	require.Empty(t, applyStart(pod.ContainerRecord{}, r, pod.Timestamp{}).Baseline.Listing.Hashes)
}
