package agent

import (
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/controller/revision"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/runtime/fakecri"
)

func TestReleasedFilesHoldTheirSituations(t *testing.T) {
	files := map[string]recordedFile{}
	var markers []string
	for _, f := range recordedFiles(t, "v0.6.0", "claims") {
		files[f.Path] = f
		if isMarker, _ := filepath.Match("pods/*/claim-marks/data/*/*", f.Path); isMarker {
			markers = append(markers, filepath.Base(f.Path))
		}
	}
	for _, name := range []string{"group", "from-backup", "from-backup-stopped"} {
		require.Contains(t, markers, releasedDigest("shop/"+name+"-0"), name)
	}
	require.Equal(t, 1001, files["claims/shop/group"].GID)
	for _, name := range []string{"from-backup", "from-backup-stopped", "before-install", "not-installed"} {
		rows := "claims/shop/" + name + "/rows"
		require.Equal(t, recordedFile{Path: rows, Mode: 0o600, Content: "backup\n"}, files[rows], "restored, and without an fsGroup")
	}

	require.True(t, slices.ContainsFunc(recordedFiles(t, "v0.6.0", "applications"), func(f recordedFile) bool {
		return strings.Contains(f.Content, "\tdns-0\n") && strings.Contains(f.Content, "\tbalancer-pool\n")
	}), "the hosts file of the DNS server has the names of Services")
	require.FileExists(t, filepath.Join(unpackManifests(t, "testdata/v0.6.0/applications.yaml"), "kustomization.yaml"))
}

// The upgraded agent continues each release where it was, adopts each running container, and restarts none for longer than a trial
// lasts. A replay is expensive, so each recording's further checks share it.
func TestUpgradeKeepsTheWholeMachine(t *testing.T) {
	needs.Long(t)
	for file, c := range map[string]struct {
		// resumed has the releases whose interrupted step the agent repeats at once.
		resumed map[string]releaseProgress
		// unstable pods are crashing, wait for such a step or belong to a hook that is now skipped. due pods reach a retry or a deadline
		// some minutes after the upgrade.
		unstable, due []string
		then          func(s *testAgent)
	}{
		"revisions": {
			resumed:  map[string]releaseProgress{"shop/deployment/checking": {state: revision.Restored}},
			unstable: []string{"checking-0", "crashing-0"}, due: []string{"retry-due-0", "unready-0"},
			then: requireReleasesContinue,
		},
		"claims": {
			resumed: map[string]releaseProgress{
				"shop/deployment/copying":   {revision.Trial, revision.Abandoned}, // the new pod is ready
				"shop/deployment/restoring": {revision.Restored, revision.DataRestored},
			},
			unstable: []string{"copying-0", "restoring-0"}, due: []string{"restorable-0"},
			then: requireClaimsStay,
		},
		"applications": {unstable: []string{"argo-skip-running-0"}, then: requireApplicationsStay},
	} {
		t.Run(file, func(t *testing.T) {
			db, _, _ := openReleaseFixture(t, "v0.6.0", file)
			want := storedProgress(t, db)
			maps.Copy(want, c.resumed)
			withUpgradedMachine(t, "v0.6.0", file, func(s *testAgent, manifests objects.Set) {
				for _, p := range manifests.Problems {
					require.True(s, p.IsInformational(), "a manifest that was in force is rejected: %v", p)
				}
				s.advance(3 * time.Second)
				require.Equal(s, want, storedProgress(t, s.a.store))
				requireAdoptedContainers(s)
				s.advance(2 * time.Minute)
				require.ElementsMatch(s, c.unstable, s.changedPods())
				s.advance(13 * time.Minute)
				require.ElementsMatch(s, slices.Concat(c.unstable, c.due), s.changedPods())
				c.then(s)
			})
		})
	}
}

func requireReleasesContinue(s *testAgent) {
	require.Equal(s, "main=app:1", s.images("unready-0"), "what v0.6.0 has stored suffices for the check: %s", s.rollout("unready").Message)
	for name, change := range map[string]string{
		"held-file": fileChange, "held-connection": connectionChange, "held-hook": "the hook shop/job/held-hook-pre has started",
	} {
		require.Contains(s, s.rollout(name).Message, "not rolled back, because it may have migrated data: "+change, name)
	}

	stopped := map[string]string{"stopped-0": "main=app:1", "stopped-trial-0": "main=app:2", "withdrawn-0": "main=app:1"}
	for name := range stopped {
		require.Empty(s, s.images(name), name)
		require.NoError(s, s.a.StartPod(s.Context(), "shop", name))
	}
	s.advance(5 * time.Second)
	for name, image := range stopped {
		require.Equal(s, image, s.images(name), name)
	}
	for range 3 {
		s.crash("withdrawn-0")
	}
	require.Equal(s, "main=app:1", s.images("withdrawn-0"), "the withdrawn version does not return")
}

func requireClaimsStay(s *testAgent) {
	require.NotEmpty(s, s.eventsWithReason("restorable", "ClaimRestored"), "the copy that v0.6.0 has made is restored")
	s.crash("group-0")
	require.NoError(s, s.a.StartPod(s.Context(), "shop", "from-backup-stopped-0"))
	s.advance(5 * time.Second)
	require.Subset(s, s.running(), []string{"group-0 main", "from-backup-stopped-0 main"})

	rows := func(claim string) string { return filepath.Join(s.cfg.RootDirectory, "claims/shop", claim, "rows") }
	for claim, want := range map[string]string{
		"group": "first\n", "restoring": "first\n", "restorable": "first\n",
		"from-backup": "backup\n", "from-backup-stopped": "backup\n", "before-install": "backup\n", "not-installed": "backup\n",
	} {
		content, err := os.ReadFile(rows(claim))
		require.NoError(s, err)
		require.Equal(s, want, string(content), claim)
	}
	for _, claim := range []string{"group", "from-backup"} {
		info, err := os.Stat(rows(claim))
		require.NoError(s, err)
		require.Equal(s, fs.FileMode(0o600), info.Mode(), "the marker of %s counts, so its fsGroup is not applied again", claim)
	}
}

func requireApplicationsStay(s *testAgent) {
	var published []string
	for _, service := range s.a.Services().Items {
		if len(service.BalancerPorts) > 0 {
			published = append(published, service.Name)
		}
	}
	require.ElementsMatch(s, []string{"balancer-address", "balancer-pool", "balancer-internal"}, published)

	require.Contains(s, s.problems(), "HiddenVolume shop/deployment/hidden-volume")
	s.crash("hidden-volume-0")
	require.Equal(s, "main=db:1", s.images("hidden-volume-0"), "a workload that has run the image keeps starting")
}

// No revision has the new build, so only the stored pod shows that the workload has run the image.
func TestHiddenVolumeOfAnEarlierVersionKeepsStarting(t *testing.T) {
	needs.Long(t)
	withUpgradedMachine(t, "v0.6.0", "applications", func(s *testAgent, manifests objects.Set) {
		s.advance(time.Minute)
		hosts, err := os.ReadFile(filepath.Join(s.a.components.Volumes.PodDir(s.uid("dns-0")), "etc-hosts"))
		require.NoError(s, err)
		require.NotContains(s, string(hosts), "balancer-pool", "the running DNS server loses the names of Services")

		volumes := releasedImageVolumes(t, "v0.6.0")["docker.io/library/db:1"]
		s.cri.SetImage(fakecri.Image{Ref: "db:1", ID: "sha256:rebuilt", Present: true, Volumes: volumes})
		s.bootAgain()
		s.sendSet(manifests)
		s.advance(time.Minute)
		require.Contains(s, s.running(), "hidden-volume-0 main", "after a reboot")

		before := s.uid("hidden-volume-0")
		i := slices.IndexFunc(manifests.Workloads, func(o apps.Object) bool { return o.GetName() == "hidden-volume" })
		edited := manifests.Workloads[i].(*appsv1.Deployment).DeepCopy()
		edited.Spec.Template.Spec.Hostname = "replaced"
		manifests.Workloads = slices.Replace(slices.Clone(manifests.Workloads), i, i+1, apps.Object(edited))
		s.sendSet(manifests)
		s.advance(time.Minute)
		require.NotEqual(s, before, s.uid("hidden-volume-0"))
		require.Equal(s, "replaced", s.getPod("hidden-volume-0").Spec.Hostname)
		require.Contains(s, s.running(), "hidden-volume-0 main", "in a new pod")
	})
}
