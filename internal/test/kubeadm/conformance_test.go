package kubeadm

import (
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

var (
	suiteDir   = flag.String("suite", "", "run the suite with the programs and layers in this directory")
	specFocus  = flag.String("focus", ".", "regular expression for the specs to run")
	suiteProcs = flag.Int("procs", 8, "number of specs to run at a time")
)

// specResult is the result of one spec.
type specResult struct {
	State, Message string
	Duration       time.Duration
}

// TestConformance runs the Conformance specs of Kubernetes.
func TestConformance(t *testing.T) {
	if *suiteDir == "" {
		t.Skip("run it with make test-conformance")
	}
	nodeletResults, kubeletResults := runSuite(t, *specFocus, func(s *testCluster, focus string) map[string]specResult {
		return s.runSpecs([]string{"--label-filter", "Conformance", "--focus", focus})
	})
	compare(t, nodeletResults, kubeletResults, "results.tsv")
}

// runSuite runs the specs with nodelet, and then those that did not pass on a new cluster with the real kubelet.
func runSuite(t *testing.T, focus string, run func(*testCluster, string) map[string]specResult) (nodelet, kubelet map[string]specResult) {
	t.Helper()
	require.True(t, t.Run("nodelet", func(t *testing.T) { nodelet = run(newSuiteCluster(t, *kubeletPath), focus) }))
	var failed []string
	for name, v := range nodelet {
		if v.State != "passed" {
			failed = append(failed, regexp.QuoteMeta(name))
		}
	}
	if len(failed) > 0 {
		t.Run("kubelet", func(t *testing.T) {
			kubelet = run(newSuiteCluster(t, filepath.Join(*suiteDir, "kubelet")), strings.Join(failed, "|"))
		})
	}
	return nodelet, kubelet
}

// compare writes both sets of results to a table, and fails for each spec that only nodelet fails, unless it is tolerated.
func compare(t *testing.T, nodeletResults, kubeletResults map[string]specResult, file string, tolerated ...string) {
	t.Helper()
	var table strings.Builder
	passed := 0
	table.WriteString("spec\tnodelet\tseconds\tkubelet\n")
	for _, name := range slices.Sorted(maps.Keys(nodeletResults)) {
		v := nodeletResults[name]
		row := fmt.Sprintf("%s\t%s\t%.0f\t%s", name, v.State, v.Duration.Seconds(), kubeletResults[name].State)
		table.WriteString(strings.TrimSpace(row) + "\n")
		switch {
		case v.State == "passed":
			passed++
		case kubeletResults[name].State == v.State:
			t.Logf("%s with both: %s\n%s", v.State, name, v.Message)
		case slices.Contains(tolerated, name):
			t.Logf("%s, which is tolerated: %s", v.State, name)
		default:
			t.Errorf("%s only with nodelet: %s\n%s", v.State, name, v.Message)
		}
	}
	t.Logf("%d of %d specs passed", passed, len(nodeletResults))
	require.NoError(t, os.WriteFile(filepath.Join(*logsDir, file), []byte(table.String()), 0o644))
}

// newSuiteCluster creates a cluster of two schedulable nodes with the suite's programs and images.
func newSuiteCluster(t *testing.T, kubelet string) *testCluster {
	t.Helper()
	s := newTestCluster(t, kubelet, filepath.Join(*suiteDir, "ginkgo"), filepath.Join(*suiteDir, "e2e.test"))
	s.mirrorImages(filepath.Join(*suiteDir, "layers"))
	t.Cleanup(s.describeFailure)
	_, err := s.Init(s.ctx)
	require.NoError(t, err)
	require.NoError(t, s.Join(s.ctx))
	s.runAsAdmin(`kubectl taint node %s node-role.kubernetes.io/control-plane-
		kubectl rollout status -n kube-system --timeout=3m deployment/coredns`, s.ControlPlane.Name)
	return s
}

// runSpecs runs the specs that ginkgo's flags select once.
func (s *testCluster) runSpecs(selection []string, suiteFlags ...string) map[string]specResult {
	s.Helper()
	log, err := os.Create(s.ControlPlane.logPath("e2e"))
	require.NoError(s, err)
	defer func() { _ = log.Close() }()
	s.Logf("the suite writes to %s", log.Name())
	suite := s.ControlPlane.Command(s.ctx, slices.Concat([]string{
		"ginkgo", "--procs", strconv.Itoa(*suiteProcs), "--timeout", "3h", "--no-color", "--silence-skips",
		"--json-report", "report.json", "--output-dir", "/tmp",
	}, selection, []string{"/usr/local/bin/e2e.test", "--", "--provider", "skeleton", "--disable-log-dump"}, suiteFlags)...)
	suite.Stdout, suite.Stderr = log, log
	s.Logf("ginkgo: %v", suite.Run()) // the report has the failures
	return s.readReport("/tmp/report.json")
}

// readReport returns the results of the selected specs by name. A spec that skips itself counts as selected.
func (s *testCluster) readReport(path string) map[string]specResult {
	var suites []struct {
		PreRunStats struct{ SpecsThatWillRun int }
		SpecReports []struct {
			ContainerHierarchyTexts           []string
			LeafNodeType, LeafNodeText, State string
			RunTime                           time.Duration
			Failure                           struct{ Message string }
		}
	}
	require.NoError(s, json.Unmarshal([]byte(s.runAsAdmin("cat %s", path)), &suites))
	require.Len(s, suites, 1)
	results := map[string]specResult{}
	for _, r := range suites[0].SpecReports {
		switch {
		case r.LeafNodeType != "It":
			require.Equal(s, "passed", r.State, "%s: %s", r.LeafNodeType, r.Failure.Message)
		case r.State != "skipped" || r.Failure.Message != "":
			texts := slices.DeleteFunc(append(r.ContainerHierarchyTexts, r.LeafNodeText), func(text string) bool { return text == "" })
			results[strings.Join(texts, " ")] = specResult{r.State, r.Failure.Message, r.RunTime}
		}
	}
	require.NotEmpty(s, results, "no spec matches the focus")
	require.Len(s, results, suites[0].PreRunStats.SpecsThatWillRun, "the suite stopped early")
	return results
}
