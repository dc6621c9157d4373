package agent

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/controller/revision"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/unshare"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// recordedFile is an entry of NAME.files.json.gz: a file or a directory below the root directory of the agent that wrote NAME.db.gz.
type recordedFile struct {
	Path    string      `json:"path"`
	Mode    fs.FileMode `json:"mode"`
	GID     int         `json:"gid"`
	Content string      `json:"content"`
}

func recordedFiles(t *testing.T, name string) (files []recordedFile) {
	t.Helper()
	require.NoError(t, json.Unmarshal(gunzipFile(t, "testdata/v0.6.0/"+name+".files.json.gz"), &files))
	return files
}

// releasedDigest returns the name that v0.6.0 gives a claim's path, and a pod's key, in the marker of a claim that is set up. The
// format is repeated here, because later versions must recognize the markers.
func releasedDigest(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:8])
}

// restoreFiles creates the recorded files. It does not restore their groups, which a user namespace may lack.
func restoreFiles(s *testAgent, files []recordedFile, move *strings.Replacer) {
	s.Helper()
	for _, f := range files {
		path := filepath.Join(s.cfg.RootDirectory, move.Replace(f.Path))
		if f.Mode.IsDir() {
			require.NoError(s, os.MkdirAll(path, 0o700))
		} else {
			require.NoError(s, os.WriteFile(path, []byte(f.Content), 0o600))
		}
		require.NoError(s, os.Chmod(path, f.Mode))
	}
}

// withUpgradedRootDir is withUpgradedMachine for v0.6.0, whose recordings also have the files below the agent's root directory, and an
// image with a VOLUME.
func withUpgradedRootDir(t *testing.T, name string, test func(s *testAgent, manifests objects.Set)) {
	t.Helper()
	unshare.Require(t)
	var recorded recordedRuntime
	require.NoError(t, json.Unmarshal(gunzipFile(t, "testdata/v0.6.0/"+name+".runtime.json.gz"), &recorded))
	state, dir := unpackReleaseFixture(t, "v0.6.0", name), unpackManifests(t, "testdata/v0.6.0/"+name+".yaml")
	rewriteState(t, state, strings.NewReplacer(recorded.ManifestDir, dir).Replace)
	manifests, files := readManifests(t, dir, state), recordedFiles(t, name)

	volume := filepath.Join(t.TempDir(), "image")
	require.NoError(t, os.Mkdir(volume, 0o700))
	require.NoError(t, os.WriteFile(filepath.Join(volume, "seed"), nil, 0o600))
	database := fakecri.Image{Ref: "docker.io/library/db:1", Present: true, Volumes: map[string]string{"/data/db": volume}}
	recorded.Images = slices.DeleteFunc(recorded.Images, func(ref string) bool { return ref == database.Ref }) // replay drops Volumes

	withAgent(t, fakecri.Options{Programs: releasedPrograms(), Images: []fakecri.Image{database}}, fileSource, func(s *testAgent) {
		s.stop()
		moves := []string{recorded.AgentDir, filepath.Dir(s.cfg.RootDirectory), recorded.StoppedAt.BootID, s.clock.Now().BootID}
		claimDir := func(claim string) string { return filepath.Join(s.cfg.RootDirectory, "claims", claim) }
		for claim := range recorded.ClaimDirs {
			moves = append(moves, releasedDigest(filepath.Join(recorded.AgentDir, "root/claims", claim)), releasedDigest(claimDir(claim)))
		}
		restoreFiles(s, files, strings.NewReplacer(moves...))
		for claim, recordedID := range recorded.ClaimDirs {
			moves = append(moves, recordedID, releasedDirIdentity(s, claimDir(claim)))
		}
		ids := s.replay(recorded, strings.NewReplacer(append(moves, recorded.ManifestDir, dir)...))
		replayed := map[string]*runtimeapi.ContainerConfig{}
		for _, step := range recorded.Steps {
			moves = append(moves, step.ID, ids[step.ID])
			if step.Container != nil {
				replayed[ids[step.ID]] = step.Container
			}
		}
		move, shift := strings.NewReplacer(moves...), s.clock.Now().Boot-recorded.StoppedAt.Boot
		rewriteState(s, state, func(text string) string { return shiftBootClock(s, move.Replace(text), shift) })
		require.NoError(s, os.Rename(state, filepath.Join(s.cfg.RootDirectory, stateFile)))

		s.listeners = s.releasedListeners(replayed)
		s.start()
		s.sendSet(manifests)
		test(s, manifests)
		s.removeAllPods()
	})
}

func TestReleasedFilesHoldTheirSituations(t *testing.T) {
	files := map[string]recordedFile{}
	var markers []string
	for _, f := range recordedFiles(t, "claims") {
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

	require.True(t, slices.ContainsFunc(recordedFiles(t, "applications"), func(f recordedFile) bool {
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
		// unstable pods are crashing or wait for such a step, and due pods reach a retry or a deadline some minutes after the upgrade.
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
		"applications": {then: requireApplicationsStay},
	} {
		t.Run(file, func(t *testing.T) {
			db, _, _ := openReleaseFixture(t, "v0.6.0", file)
			want := storedProgress(t, db)
			maps.Copy(want, c.resumed)
			withUpgradedRootDir(t, file, func(s *testAgent, manifests objects.Set) {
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
