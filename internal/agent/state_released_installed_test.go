package agent

import (
	"encoding/json"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/source/checkpoint"
	"nodelet.dev/nodelet/internal/test/needs"
)

// A later version may refuse these manifests for a new install. The installed objects must stay in force.
func TestUpgradeKeepsInstalledObjects(t *testing.T) {
	needs.Long(t)
	withUpgradedMachine(t, "v0.5.0", "applications", func(s *testAgent, manifests objects.Set) {
		s.advance(time.Minute)
		for name, word := range map[string]string{"chart": "other", "chart-removed": "first"} {
			secret, found := s.a.components.Objects.Secret(pod.ObjectKey{NamespacedName: pod.ParseKey("shop/" + name)})
			require.True(s, found, name)
			require.Equal(s, word, string(secret.Data["WORD"]), name)
		}
		var services []string
		for _, service := range s.a.Services().Items {
			services = append(services, service.Name)
			require.Len(s, service.BalancerPorts, 1, "%s stays published", service.Name)
			require.Len(s, service.NodePorts, 1, service.Name)
		}
		require.ElementsMatch(s, []string{"balancer-class", "balancer-ip"}, services)
		require.NotContains(s, messagesOf(manifests, objects.ReasonUnpublished), "balancer")

		enforced := map[string]bool{}
		for _, o := range objects.OfType[*apis.StoredOnlyObject](manifests.Objects) {
			enforced[o.Name] = o.DefaultedSpec != nil
		}
		require.Equal(s, map[string]bool{"policy": true, "policy-typo": false, "policy-invalid": false}, enforced)
		require.Regexp(s, `policy-invalid: not enforced.*cidr.*\n.*policy-typo: not enforced.*policyType`,
			messagesOf(manifests, objects.ReasonInvalidPolicy))
	})
}

func messagesOf(set objects.Set, reason string) string {
	var lines []string
	for _, p := range set.Problems {
		if p.Reason == reason {
			lines = append(lines, p.Message)
		}
	}
	return strings.Join(lines, "\n")
}

// A later version may refuse these manifests for a new install. An installed application must still get its next image.
func TestInstalledApplicationsCanBeReleasedAgain(t *testing.T) {
	var recorded recordedRuntime
	require.NoError(t, json.Unmarshal(gunzipFile(t, "testdata/v0.5.0/applications.runtime.json.gz"), &recorded))
	state, dir := unpackReleaseFixture(t, "v0.5.0", "applications"), unpackManifests(t, "testdata/v0.5.0/applications.yaml")
	rewriteState(t, state, strings.NewReplacer(recorded.ManifestDir, dir).Replace)
	nextRelease := strings.NewReplacer(
		`"app:1"`, "next:1", `"app:2"`, "next:1", `"server:1"`, "next:1", `"postgres:17"`, "next:1", "chart-2.0.0", "chart-3.0.0")
	for _, name := range []string{
		"one-pod-replicas", "one-pod-workloads", "read-only", "mount-option", "image-volume", "chart", "claim-renamed", "claim-dropped",
		"balancer-ip", "balancer-class", "policy", "policy-typo", "policy-invalid",
	} {
		file := filepath.Join(dir, name+".yaml")
		text, err := os.ReadFile(file)
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(file, []byte(nextRelease.Replace(string(text))), 0o600))
	}
	manifests := readManifests(t, dir, state)
	var released []string
	for _, w := range manifests.Workloads {
		if apis.TemplateOf(w).Spec.Containers[0].Image == "next:1" {
			released = append(released, w.GetName())
		}
	}
	require.ElementsMatch(t, []string{
		"one-pod-replicas", "one-pod-a", "one-pod-b", "read-only", "mount-option", "image-volume", "chart", "claim-renamed", "claim-dropped",
		"balancer-ip", "balancer-class", "policy", "policy-typo", "policy-invalid",
	}, released, "%v", manifests.Problems)
}

// A later version may refuse the manifests that 0.6.0 has accepted. Each installed Deployment must still get its next image.
func TestAllInstalledDeploymentsCanBeReleasedAgain(t *testing.T) {
	var recorded recordedRuntime
	require.NoError(t, json.Unmarshal(gunzipFile(t, "testdata/v0.6.0/applications.runtime.json.gz"), &recorded))
	state := unpackReleaseFixture(t, "v0.6.0", "applications")
	text, err := os.ReadFile("testdata/v0.6.0/applications.yaml")
	require.NoError(t, err)
	nextRelease := strings.NewReplacer(
		`"app:1"`, "next:1", `"app:2"`, "next:1", `"server:1"`, "next:1", `"db:1"`, "next:1", "chart-2.0.0", "chart-3.0.0")
	next := filepath.Join(t.TempDir(), "next.yaml")
	require.NoError(t, os.WriteFile(next, []byte(nextRelease.Replace(string(text))), 0o600))
	dir := unpackManifests(t, next)
	rewriteState(t, state, strings.NewReplacer(recorded.ManifestDir, dir).Replace)

	manifests := readManifests(t, dir, state)
	var released []string
	for _, w := range manifests.Workloads {
		if apis.TemplateOf(w).Spec.Containers[0].Image == "next:1" {
			released = append(released, "shop/"+w.GetName())
		}
	}
	installed := slices.Collect(maps.Keys(dumpState(t, state)["Deployment"]))
	require.NotEmpty(t, installed)
	require.Subset(t, released, installed, "%v", manifests.Problems)
}

// Nodelet 0.5.0 deleted the interrupted pod of a Job and stored no result, even with backoffLimit 0. Such a run looks like a run that
// has not begun, so it gets a pod. The next interruption fails it.
func TestUpgradeResumesInterruptedJobsAfterTheDrain(t *testing.T) {
	withUpgradedMachine(t, "v0.5.0", "drained", func(s *testAgent, _ objects.Set) {
		s.advance(time.Minute)
		require.Empty(s, s.running())
		require.NoError(s, s.a.Undrain(s.Context()))
		s.advance(time.Minute)
		require.Equal(s, []string{"exits-one-0 main", "exits-zero-0 main", "hooked-pre-0 main"}, s.running(),
			"the Deployment still waits for its hook")
		require.NoError(s, s.a.Drain(s.Context()))
		s.advance(time.Minute)
		require.NoError(s, s.a.Undrain(s.Context()))
		s.advance(time.Minute)
		require.Empty(s, s.running())
		for _, name := range []string{"exits-one", "exits-zero", "hooked-pre"} {
			require.Equal(s, apps.ReasonInterrupted, s.rollout(name).Reason, name)
		}
	})
}

// Nodelet 0.5.0 started Argo CD's delete hooks at the install.
func TestUpgradeStopsArgoDeleteHooks(t *testing.T) {
	needs.Long(t)
	withUpgradedMachine(t, "v0.5.0", "applications", func(s *testAgent, _ objects.Set) {
		s.advance(5 * time.Minute)
		require.NotContains(s, s.running(), "argo-post-delete-0 main")
		require.Contains(s, s.running(), "argo-0 main")
		require.NotContains(s, s.problems(), "argo")
	})
}

func TestReleasedStateKeepsCachedSecretsReadable(t *testing.T) {
	db, _, _ := openReleaseFixture(t, "v0.5.0", "cluster")
	objectCache := objects.NewCache()
	checkpoint.Open(db, objectCache)
	secret, found := objectCache.Secret(pod.ObjectKey{NamespacedName: pod.ParseKey("shop/mounted"), Cluster: true})
	require.True(t, found)
	require.Equal(t, "example", string(secret.Data["WORD"]))
}
