package e2e

import (
	"maps"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"

	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
)

const releaseResults = "releases/results.tsv"

// TestRealReleaseTable compares releases on standalone nodelet with their recorded results on Kubernetes. With -record-kubelet, it
// records them.
func TestRealReleaseTable(t *testing.T) {
	needs.Isolation(t)
	if *kubeletToRecord != "" {
		recordReleases(t)
		return
	}
	t.Parallel()
	if !inPrivateNetns(t) {
		return
	}
	want := expectedReleaseResults(t)
	containerd := testenv.ForTest(t, testenv.V2)
	importImageTwo(t, containerd)
	n := newNode(t, binary(t), containerd.Endpoint())
	n.start()
	n.eventually("the agent responds", func() bool { return n.pods() != nil })
	target := newReleaseTarget(t, n.stdout("kubeconfig"), n.outDir)
	target.apply, target.remove = n.apply, n.remove
	target.restart = func(workload string) { n.output("restart", "--no-wait", workload) }

	got := target.runRows(t, 0)
	for _, fact := range slices.Sorted(maps.Keys(got)) {
		if want[fact] != got[fact] {
			t.Errorf("%s: want %q, got %q", fact, want[fact], got[fact])
		}
	}
}

// expectedReleaseResults returns Kubernetes' results, except where a row lists a difference.
func expectedReleaseResults(t *testing.T) map[string]string {
	t.Helper()
	want := readTableResults(t, releaseResults)
	var listed []string
	for _, row := range readReleaseRows(t, 1) {
		for _, fact := range row.Facts {
			listed = append(listed, row.Name+"/"+fact)
		}
		for fact, difference := range row.Differences {
			key := row.Name + "/" + fact
			assert.Contains(t, want, key)
			assert.NotEmpty(t, difference.Reason, "the difference of %s needs a reason", key)
			assert.NotEqual(t, want[key], difference.Result, "%s does not differ from Kubernetes", key)
			want[key] = difference.Result
		}
	}
	require.ElementsMatch(t, listed, slices.Collect(maps.Keys(want)), "run make record-releases")
	return want
}

// releaseTarget is nodelet or a cluster. The rows observe both through the Kubernetes API.
type releaseTarget struct {
	api     *http.Client
	apiURL  string
	outDir  string
	apply   func(name, manifest string)
	remove  func(name string)
	restart func(workload string)
}

func newReleaseTarget(t *testing.T, kubeconfig []byte, outDir string) *releaseTarget {
	t.Helper()
	config, err := clientcmd.RESTConfigFromKubeConfig(kubeconfig)
	require.NoError(t, err)
	config.Timeout = tableTimeout
	api, err := rest.HTTPClientFor(config)
	require.NoError(t, err)
	return &releaseTarget{api: api, apiURL: config.Host, outDir: outDir}
}

// runRows returns the results by ROW/FACT. The rows mostly wait, so they run concurrently, regardless of -parallel.
func (target *releaseTarget) runRows(t *testing.T, pauseBetweenRows time.Duration) map[string]string {
	t.Helper()
	var rows sync.WaitGroup
	var mu sync.Mutex
	results, edited := map[string]string{}, readReleaseRows(t, 2)
	for i, row := range readReleaseRows(t, 1) {
		rows.Go(func() {
			t.Run(row.Name, func(t *testing.T) {
				run := newReleaseRun(t, target, &row)
				run.install()
				run.release(&edited[i])
				for _, fact := range row.Facts {
					result := releaseFacts[fact](run)
					mu.Lock()
					results[row.Name+"/"+fact] = result
					mu.Unlock()
				}
			})
		})
		time.Sleep(pauseBetweenRows)
	}
	rows.Wait()
	return results
}
