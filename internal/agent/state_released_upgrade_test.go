package agent

import (
	"path"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/util/sets"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/test/needs"
)

// An upgrade of nodelet restarts no container and runs no hook or Job again. The test waits for longer than a trial lasts, and
// lists the pods that the release would have changed in that time too.
func TestUpgradeKeepsReleasedContainers(t *testing.T) {
	needs.Long(t)
	for file, c := range map[string]struct {
		// unstable pods are crashing or stopping, and due pods reach a retry or a deadline some minutes after the upgrade.
		unstable, due []string
		// invalid names the files that already had an invalid object before the upgrade.
		invalid []string
	}{
		"v0.1.0-2/revisions": {unstable: []string{"held-0", "held-side-0", "held-stateful-0"}, due: []string{"retry-due-0"}},
		"v0.1.0-2/hooks":     {},
		"v0.1.0-2/workloads": {},
		"v0.1.0-2/problems":  {unstable: []string{"failed-surge"}},
		"v0.1.0-2/drained":   {unstable: []string{"stopping-0"}},
		"v0.2.0/standalone":  {unstable: []string{"held-0"}},
		"v0.3.0/revisions":   {unstable: []string{"crashed-twice-0", "held-0", "held-annotated-0"}},
		"v0.3.0/applications": {
			unstable: []string{"edited-0", "edited-1", "pre-stop-0", "vpn-restarting-0"},
			invalid:  []string{"half-applied.yaml", "partly-installed.yaml"},
		},
		"v0.3.0/cluster": {},
		"v0.4.0/claims": {
			unstable: []string{"abandoned-held-0", "copying-0", "first-crashing-0", "hold-0", "restoring-0"},
			due:      []string{"corrected-0", "restorable-0", "stateful-0"},
		},
		"v0.4.0/revisions":    {},
		"v0.4.0/applications": {invalid: []string{"partly-installed.yaml", "rejected.yaml"}},
		"v0.4.0/stops":        {unstable: []string{"pre-stop", "removed", "stopped"}},
		"v0.5.0/revisions": {
			unstable: []string{"crashing-0", "held-data-0"},
			due:      []string{"retry-due-0"},
		},
		"v0.5.0/claims":       {unstable: []string{"copying-0", "restoring-0"}, due: []string{"restorable-0"}},
		"v0.5.0/applications": {unstable: []string{"argo-post-delete-0"}, invalid: []string{"no-hook.yaml", "no-secret.yaml"}},
		"v0.5.0/drained":      {},
		"v0.5.0/cluster":      {},
	} {
		t.Run(file, func(t *testing.T) {
			withUpgradedMachine(t, path.Dir(file), path.Base(file), func(s *testAgent, manifests objects.Set) {
				invalid := sets.New[string]()
				for _, p := range manifests.Problems {
					if !p.IsInformational() {
						invalid.Insert(path.Base(p.Origin))
					}
				}
				require.ElementsMatch(s, c.invalid, sets.List(invalid), "a manifest that was in force is rejected: %v", manifests.Problems)
				s.advance(2 * time.Minute)
				require.Subset(s, c.unstable, s.changedPods())
				s.advance(13 * time.Minute)
				require.ElementsMatch(s, slices.Concat(c.unstable, c.due), s.changedPods())
			})
		})
	}
}

// An earlier version has recorded no baseline for the images that it started, so their pods stay if they fail.
func TestReleaseThatSpansTheUpgradeDoesNotGoBack(t *testing.T) {
	needs.Long(t)
	const noBaseline = "the new image started under an earlier version of nodelet"
	for release, checker := range map[string]map[string]string{
		"v0.1.0-2": {"unready": noBaseline},
		"v0.5.0": {
			"unready": noBaseline, "just-started": noBaseline, "crashing": noBaseline, "held-data": noBaseline,
			"hooked": "the hook shop/job/hooked-pre has started",
		},
	} {
		t.Run(release, func(t *testing.T) {
			withUpgradedMachine(t, release, "revisions", func(s *testAgent, _ objects.Set) {
				s.advance(15 * time.Minute)
				for name, change := range checker {
					require.Contains(s, s.rollout(name).Message, "not rolled back, because it may have migrated data: "+change, name)
				}
			})
		})
	}
}

func TestRetryAfterTheUpgradeGoesBackWithACheck(t *testing.T) {
	needs.Long(t)
	withUpgradedMachine(t, "v0.5.0", "revisions", func(s *testAgent, _ objects.Set) {
		s.await("the retry", func() bool { return s.images("retry-due-0") == "main=app:bad" })
		s.crash("retry-due-0")
		require.Equal(s, "main=app:1", s.images("retry-due-0"), s.rollout("retry-due").Message)
	})
}

func TestUpgradeContinuesRunningHooksAndRepeatsNone(t *testing.T) {
	needs.Long(t)
	withUpgradedMachine(t, "v0.1.0-2", "hooks", func(s *testAgent, manifests objects.Set) {
		startedPods := func(skip int) (names []string) {
			for _, c := range s.calls("StartContainer", "")[skip:] {
				names = append(names, c.Pod)
			}
			return names
		}
		for _, hook := range []string{"pre-running-pre-1", "post-running-post-0"} {
			require.NoError(s, s.cri.ExitNamed(containerKey(s, hook, "main"), 0, ""))
		}
		s.advance(15 * time.Minute)
		rest := []string{"pre-running-0", "pre-running-post-0"}
		require.ElementsMatch(s, rest, startedPods(0), "only the release that waited for its hook continues")

		s.stop()
		s.cri.Reboot()
		require.NoError(s, s.cri.Resume())
		s.start()
		s.sendSet(manifests)
		s.advance(15 * time.Minute)
		require.ElementsMatch(s, []string{
			"installed-0", "upgraded-0", "undone-0", "pre-running-0", "pre-failed-0",
			"post-succeeded-0", "post-running-0", "post-failed-0", "rolled-back-0",
		}, startedPods(len(rest)), "a reboot starts the Deployments and no hook")
	})
}

// A receiver gets a message when the announced list changes, so an upgrade must not drop a problem that persists.
func TestUpgradeKeepsAnnouncedProblems(t *testing.T) {
	withUpgradedMachine(t, "v0.1.0-2", "problems", func(s *testAgent, _ objects.Set) {
		require.Equal(s, []string{
			"ReleaseFailed shop/deployment/failed, ReleaseFailed shop/deployment/fixed, Unavailable shop/deployment/down, JobFailed shop/job/job",
			// v0.1.0-2 did not store which problems are outages. They come first once they are measured.
			"Unavailable shop/deployment/down, ReleaseFailed shop/deployment/failed, ReleaseFailed shop/deployment/fixed, JobFailed shop/job/job",
			"Unavailable shop/deployment/down, ReleaseFailed shop/deployment/failed, JobFailed shop/job/job",
		}, s.announcements(15*time.Minute))
	})
}

// Only the state file has the kept objects, the first values of install hooks, and the refusals of a registry.
func TestUpgradeKeepsWhatNoManifestHas(t *testing.T) {
	needs.Long(t)
	withUpgradedMachine(t, "v0.3.0", "applications", func(s *testAgent, _ objects.Set) {
		s.advance(time.Minute)
		words := map[string]string{}
		for _, name := range []string{"kept-key", "kept-hook", "kept-dropped-hook", "pruned", "uninstalled"} {
			if secret, found := s.a.components.Objects.Secret(pod.ObjectKey{NamespacedName: pod.ParseKey("shop/" + name)}); found {
				words[name] = string(secret.Data["WORD"])
			}
		}
		require.Equal(s, map[string]string{"kept-key": "example", "kept-hook": "first", "kept-dropped-hook": "example"}, words,
			"the other two Secrets were deleted while no agent ran")
		require.Equal(s, []string{"shop/deployment/refused main app:latest unauthorized"}, s.refusedPulls())
	})
}

func TestUpgradeKeepsUnownedSecrets(t *testing.T) {
	needs.Long(t)
	withUpgradedMachine(t, "v0.4.0", "applications", func(s *testAgent, _ objects.Set) {
		s.advance(time.Minute)
		words := map[string]string{}
		for _, name := range []string{"removed-key", "removed-hook", "from-backup", "reinstalled", "deleted-key"} {
			if secret, found := s.a.components.Objects.Secret(pod.ObjectKey{NamespacedName: pod.ParseKey("shop/" + name)}); found {
				words[name] = string(secret.Data["WORD"])
			}
		}
		require.Equal(s, map[string]string{"removed-key": "first", "removed-hook": "first", "from-backup": "first", "reinstalled": "first"},
			words, "the Secret deleted-key was deleted while no agent ran")
	})
}

// The upgraded agent finishes the interrupted tasks, and restores the copies of the releases that miss their deadlines afterwards.
func TestUpgradeContinuesCopiesOfClaims(t *testing.T) {
	needs.Long(t)
	withUpgradedMachine(t, "v0.4.0", "claims", func(s *testAgent, _ objects.Set) {
		claimsWith := func(state string) (names []string) {
			list, err := s.a.Claims(s.Context(), false)
			require.NoError(s, err)
			for _, c := range list.Items {
				if c.State == state {
					names = append(names, c.Of)
				}
			}
			return names
		}
		s.advance(time.Minute)
		require.Contains(s, claimsWith(agentapi.ClaimCopy), "copying")
		require.NotContains(s, claimsWith(agentapi.ClaimCopy), "removing")
		restored := []string{"restored", "reverted", "restoring"}
		require.ElementsMatch(s, restored, claimsWith(agentapi.ClaimDisplaced))

		s.advance(10 * time.Minute)
		require.ElementsMatch(s, append(restored, "restorable", "corrected", "data-stateful-0"), claimsWith(agentapi.ClaimDisplaced))
	})
}

// The upgrade may come between the two steps of a migration, whose manifests did not need on-failure: Hold.
func TestCorrectionKeepsARestorableCopyOfAnEarlierVersion(t *testing.T) {
	needs.Long(t)
	withUpgradedMachine(t, "v0.4.0", "claims", func(s *testAgent, manifests objects.Set) {
		s.advance(time.Second)
		manifests.Workloads = slices.Clone(manifests.Workloads)
		i := slices.IndexFunc(manifests.Workloads, func(w apps.Object) bool { return w.GetName() == "restorable" })
		manifests.Workloads[i] = manifests.Workloads[i].DeepCopyObject().(apps.Object)
		apis.TemplateOf(manifests.Workloads[i]).Spec.Containers[0].Image = "app:second-step"
		s.sendSet(manifests)
		s.advance(time.Minute)
		require.Equal(s, "app:second-step", s.getPod("restorable-0").Spec.Containers[0].Image)
		require.Empty(s, s.eventsWithReason("restorable", "ClaimRestored"))
	})
}
