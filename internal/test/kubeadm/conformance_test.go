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
	suiteDir   = flag.String("suite", "", "run TestConformance with the programs and layers in this directory")
	specFocus  = flag.String("focus", ".", "regular expression for the Conformance specs to run")
	suiteProcs = flag.Int("procs", 8, "number of specs to run at a time")
)

// verdict is the result of one spec.
type verdict struct {
	state, message string
	duration       time.Duration
}

// TestConformance runs the Conformance specs of Kubernetes, and then those that failed on a new cluster with the real
// kubelet. It fails if the kubelet passes one of them.
func TestConformance(t *testing.T) {
	if *suiteDir == "" {
		t.Skip("run it with make test-conformance")
	}
	var ours, theirs map[string]verdict
	require.True(t, t.Run("nodelet", func(t *testing.T) { ours = runSuite(t, *kubeletPath, *specFocus) }))
	var failed []string
	for name, v := range ours {
		if v.state != "passed" {
			failed = append(failed, regexp.QuoteMeta(name))
		}
	}
	if len(failed) > 0 {
		kubelet := filepath.Join(*suiteDir, "kubelet")
		t.Run("kubelet", func(t *testing.T) { theirs = runSuite(t, kubelet, strings.Join(failed, "|")) })
	}

	var table strings.Builder
	table.WriteString("spec\tnodelet\tseconds\tkubelet\n")
	for _, name := range slices.Sorted(maps.Keys(ours)) {
		v := ours[name]
		row := fmt.Sprintf("%s\t%s\t%.0f\t%s", name, v.state, v.duration.Seconds(), theirs[name].state)
		table.WriteString(strings.TrimSpace(row) + "\n")
		switch {
		case v.state == "passed":
		case theirs[name].state == v.state:
			t.Logf("%s with both: %s\n%s", v.state, name, v.message)
		default:
			t.Errorf("%s only with nodelet: %s\n%s", v.state, name, v.message)
		}
	}
	t.Logf("%d of %d specs passed", len(ours)-len(failed), len(ours))
	require.NoError(t, os.WriteFile(filepath.Join(*logsDir, "results.tsv"), []byte(table.String()), 0o644))
}

// runSuite creates a cluster of two schedulable nodes, and runs the Conformance specs that match focus once.
func runSuite(t *testing.T, kubelet, focus string) map[string]verdict {
	t.Helper()
	s := newScenario(t, kubelet, filepath.Join(*suiteDir, "ginkgo"), filepath.Join(*suiteDir, "e2e.test"))
	s.mirrorImages(filepath.Join(*suiteDir, "layers"))
	defer s.describeFailure()
	_, err := s.Init(s.ctx)
	require.NoError(t, err)
	require.NoError(t, s.Join(s.ctx))
	s.admin(`kubectl taint node %s node-role.kubernetes.io/control-plane-
		kubectl rollout status -n kube-system --timeout=3m deployment/coredns`, s.ControlPlane.Name)

	log, err := os.Create(s.ControlPlane.logPath("e2e"))
	require.NoError(t, err)
	defer func() { _ = log.Close() }()
	t.Logf("the suite writes to %s", log.Name())
	suite := s.ControlPlane.Command(s.ctx, "ginkgo", "--procs", strconv.Itoa(*suiteProcs), "--timeout", "3h", "--no-color", "--silence-skips",
		"--label-filter", "Conformance", "--focus", focus, "--json-report", "report.json", "--output-dir", "/tmp",
		"/usr/local/bin/e2e.test", "--", "--provider", "skeleton", "--disable-log-dump")
	suite.Stdout, suite.Stderr = log, log
	t.Logf("ginkgo: %v", suite.Run()) // the report has the failures
	return s.readReport("/tmp/report.json")
}

// readReport returns the verdicts of the selected specs by name. A spec that skips itself counts as selected.
func (s *scenario) readReport(path string) map[string]verdict {
	var suites []struct {
		PreRunStats struct{ SpecsThatWillRun int }
		SpecReports []struct {
			ContainerHierarchyTexts           []string
			LeafNodeType, LeafNodeText, State string
			RunTime                           time.Duration
			Failure                           struct{ Message string }
		}
	}
	require.NoError(s, json.Unmarshal([]byte(s.admin("cat %s", path)), &suites))
	require.Len(s, suites, 1)
	verdicts := map[string]verdict{}
	for _, r := range suites[0].SpecReports {
		switch {
		case r.LeafNodeType != "It":
			require.Equal(s, "passed", r.State, "%s: %s", r.LeafNodeType, r.Failure.Message)
		case r.State != "skipped" || r.Failure.Message != "":
			texts := slices.DeleteFunc(append(r.ContainerHierarchyTexts, r.LeafNodeText), func(text string) bool { return text == "" })
			verdicts[strings.Join(texts, " ")] = verdict{r.State, r.Failure.Message, r.RunTime}
		}
	}
	require.NotEmpty(s, verdicts, "no spec matches the focus")
	require.Len(s, verdicts, suites[0].PreRunStats.SpecsThatWillRun, "the suite stopped early")
	return verdicts
}
