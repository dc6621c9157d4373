package agent

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/agent/problems"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/claims"
	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/node/eviction"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/test/needs"
)

// setRoom lets every copy have room, or none. The agent measures nothing in this fixture, so the threshold evicts no pod.
func (d *dataFixture) setRoom(hasRoom bool) {
	d.reloadWith(func(c *config.Configuration) {
		c.EvictionHard = map[string]string{config.SignalNodeFS: "0"}
		if !hasRoom {
			c.EvictionHard[config.SignalNodeFS] = "1Ei"
		}
	})
}

// recordSpares returns the schema of the spare copy that each later copy is allowed to erase, or "" if there is no such copy.
func (d *dataFixture) recordSpares() <-chan string {
	spares := make(chan string, 10)
	require.NoError(d, d.a.loop.call(d.Context(), func() error {
		d.a.loop.claimTasks.run = func(ctx context.Context, task claims.Task) claims.Result {
			if task.Kind == claims.Copy {
				schema, _ := os.ReadFile(d.path(task.Spare, "schema"))
				spares <- string(schema)
			}
			return d.a.loop.claims.RunTask(ctx, task)
		}
		return nil
	}))
	return spares
}

// causeDiskPressure returns when the agent has reclaimed all that it can, or has removed the given directory.
func (d *dataFixture) causeDiskPressure(endsWithout string) {
	stats := &fakeStats{pods: map[string]eviction.Pod{}}
	stats.readings = func() eviction.Readings {
		if _, err := os.Stat(endsWithout); err != nil {
			return nil
		}
		return eviction.Readings{eviction.NodeFS: {Available: 1, Capacity: 10 * gibi}}
	}
	d.statsSource = stats
	d.restart()
	d.apply()
}

func (d *dataFixture) copies() []string {
	paths, err := filepath.Glob(d.path("data.copy-*"))
	require.NoError(d, err)
	return paths
}

func TestReleaseFailsWithoutStartingIfItsCopyHasNoRoom(t *testing.T) {
	needs.Long(t)
	for name, c := range map[string]struct {
		onFailure string
		wayOut    func(d *dataFixture)
		want      string
	}{
		"free space":            {"", func(d *dataFixture) { d.setRoom(true) }, "Bound=2, Copy=1"},
		"under Hold":            {apps.OnFailureHold, func(d *dataFixture) { d.setRoom(true) }, "Bound=2, Copy=1"},
		"remove the annotation": {"", func(d *dataFixture) { delete(d.web.Annotations, pod.RollbackVolumeAnnotation) }, "Bound=2"},
	} {
		t.Run(name, func(t *testing.T) {
			withData(t, func(d *dataFixture) {
				d.setRoom(false)
				d.onFailure(c.onFailure)
				d.release("2", 15*time.Second)
				d.expectData(apps.ReasonRolledBack, "Bound=1")
				require.True(d, d.ready("web-0"))
				const waysOut = "free space .* or remove the annotation nodelet.dev/rollback-volume, then run nodelet restart shop/deployment/web$"
				require.Regexp(d, `\(image db:2\) has failed: pod web-0 was not started: .*no room.*`+waysOut, d.status().Message)
				require.Regexp(d, waysOut, d.failedRelease().Remedy)

				uid := d.uid("web-0")
				c.wayOut(d)
				d.restart()
				d.applyFor(12 * time.Minute)
				require.Equal(d, uid, d.uid("web-0"), "there is no retry")

				d.restartWorkload(time.Minute)
				d.expectData(apps.ReasonAvailable, c.want)
			})
		})
	}
}

func TestReleaseStartsWithoutRoomIfTheGoodRevisionIsNoWayOut(t *testing.T) {
	needs.Long(t)
	for name, c := range map[string]struct {
		release func(d *dataFixture)
		want    string
	}{
		"the good revision fails too": {func(d *dataFixture) {
			d.release("3", 15*time.Second)
			d.writeSchema("damaged")
			d.crash("web-0")
			d.advance(failureTime)
		}, "Bound=3"},
		"the release is the fix for a good revision that crashes": {func(d *dataFixture) {
			d.writeSchema("damaged")
			d.crash("web-0")
			d.advance(time.Minute)
			d.release("3", failureTime)
		}, "Bound=3"},
		"the copy would not be restorable": {func(d *dataFixture) {
			d.setRoom(true)
			d.failAfterServing()
			d.setRoom(false)
			d.release("3", time.Minute)
		}, "Bound=3, Copy=1"},
		"the good revision is withdrawn": {func(d *dataFixture) {
			d.setRoom(true)
			d.passTrial("2")
			d.setRoom(false)
			d.whileStopped(func() { d.writeSchema("1"); d.release("1", 5*time.Second) })
		}, "Bound=1, Copy=1"},
	} {
		t.Run(name, func(t *testing.T) {
			withData(t, func(d *dataFixture) {
				d.setRoom(false)
				c.release(d)
				d.expectData(apps.ReasonAvailable, c.want)
				require.Contains(d, d.rollout("web").Warning, "was not copied, because the disk has no room")
			})
		})
	}
}

func TestRepairStartsWithoutRoom(t *testing.T) {
	withData(t, func(d *dataFixture) {
		d.setRoom(false)
		d.mainContainer().Command = []string{"sleep", "infinity"}
		d.release("half", time.Minute)
		require.Equal(d, "db:half", d.getPod("web-0").Spec.Containers[0].Image)
		require.Equal(d, corev1.PodRunning, d.getPod("web-0").Status.Phase)
		require.Contains(d, d.rollout("web").Warning, "was not copied, because the disk has no room")
	})
}

func TestRefusalDoesNotSendALaterReleaseBackOnMigratedData(t *testing.T) {
	needs.Long(t)
	withData(t, func(d *dataFixture) {
		d.setRoom(false)
		d.release("half", 15*time.Second)
		delete(d.web.Annotations, pod.RollbackVolumeAnnotation)
		d.writeSchema("damaged")
		d.crash("web-0")
		d.applyFor(12 * time.Minute)
		d.expectData(isHeld, "Bound=half")
		d.release("fix", failureTime)
		d.expectData(isHeld, "Bound=fix")
	})
}

func TestOneCopyStaysAfterAGoodRelease(t *testing.T) {
	needs.Long(t)
	withData(t, func(d *dataFixture) {
		spares := d.recordSpares()
		d.release("2", time.Minute)
		require.Contains(d, d.status().Rollback.Next, "is not restored automatically, because container main has been ready")
		require.Empty(d, <-spares)
		d.advance(10 * time.Minute)
		d.setEnvValue("other")
		d.passTrial("2")
		d.expectData(apps.ReasonAvailable, "Bound=2, Copy=1")

		d.release("half", failureTime)
		require.Equal(d, "1", <-spares)
		d.expectData(apps.ReasonRolledBack, "Bound=2, Copy=1, Displaced=half")

		d.release("3", 9*time.Minute)
		d.expectData(apps.ReasonAvailable, "Bound=3, Copy=1, Copy=2, Displaced=half")
		d.advance(2 * time.Minute)
		d.expectData(apps.ReasonAvailable, "Bound=3, Copy=2, Displaced=half")
	})
}

func TestOnlyAWholeCopyOfGoodDataReplacesTheSpareCopy(t *testing.T) {
	needs.Long(t)
	t.Run("correction", func(t *testing.T) {
		withData(t, func(d *dataFixture) {
			d.failAfterServing()
			d.passTrial("3")
			d.expectData(apps.ReasonAvailable, "Bound=3, Copy=1")
		})
	})
	t.Run("correction in the trial", func(t *testing.T) {
		withData(t, func(d *dataFixture) {
			d.release("2", time.Minute)
			d.release("half", failureTime)
			d.passTrial("3")
			d.expectData(apps.ReasonAvailable, "Bound=3, Copy=1, Displaced=half")
		})
	})
	t.Run("cancelled", func(t *testing.T) {
		withData(t, func(d *dataFixture) {
			d.passTrial("2")
			d.delayTasks(claims.Copy, 5*time.Minute)
			d.release("3", 15*time.Second)
			d.setEnvValue("other")
			d.passTrial("2")
			d.expectData(apps.ReasonAvailable, "Bound=2, Copy=1")
		})
	})
	t.Run("deleted", func(t *testing.T) {
		withData(t, func(d *dataFixture) {
			d.passTrial("2")
			d.release("3", time.Minute)
			require.NoError(d, d.a.DeleteClaim(d.Context(), types.NamespacedName{Namespace: d.web.Namespace, Name: filepath.Base(d.copies()[1])}))
			d.advance(11 * time.Minute)
			d.expectData(apps.ReasonAvailable, "Bound=3, Copy=1")
		})
	})
}

func TestReleaseIsNoCorrectionOnceTheGoodRevisionHasProvenItself(t *testing.T) {
	needs.Long(t)
	for name, c := range map[string]struct {
		prove func(d *dataFixture)
		want  string
	}{
		"after a rollback": {func(d *dataFixture) { d.release("half", failureTime+10*time.Minute) }, "Bound=3, Copy=2, Displaced=half"},
		"after a revert": {func(d *dataFixture) {
			d.release("half", 15*time.Second)
			d.release("2", time.Minute)
		}, "Bound=3, Copy=2, Displaced=half"},
	} {
		t.Run(name, func(t *testing.T) {
			withData(t, func(d *dataFixture) {
				d.release("2", time.Minute)
				c.prove(d)
				d.passTrial("3")
				d.expectData(apps.ReasonAvailable, c.want)
			})
		})
	}
}

func TestCopyForTheImagesOfAReturnIsErasedLast(t *testing.T) {
	needs.Long(t)
	withData(t, func(d *dataFixture) {
		d.passTrial("2")
		spares := d.recordSpares()
		d.whileStopped(func() { d.writeSchema("1"); d.release("1", 5*time.Second) })
		require.Empty(d, <-spares)
		d.advance(11 * time.Minute)
		d.expectData(apps.ReasonAvailable, "Bound=1, Copy=1, Copy=1")

		first := d.copies()[0]
		d.causeDiskPressure(d.copies()[1])
		require.Equal(d, []string{first}, d.copies())
	})
}

func TestDiskPressureRemovesASpareCopyBeforeItEvicts(t *testing.T) {
	needs.Long(t)
	withData(t, func(d *dataFixture) {
		d.passTrial("2")
		spare := d.copies()[0]
		d.causeDiskPressure(spare)
		d.expectData(apps.ReasonAvailable, "Bound=2")
		require.NotContains(d, d.events("web-0"), "Evicted")
		require.Len(d, d.eventsWithReason(filepath.Base(spare), "ClaimCopyRemoved"), 1)
		removed, err := os.ReadDir(filepath.Join(d.cfg.RootDirectory, "claims", ".removed"))
		require.NoError(d, err)
		require.Empty(d, removed, "the space is free at once")
	})
}

func TestDiskPressureRemovesOnlyAsManyCopiesAsNeeded(t *testing.T) {
	needs.Long(t)
	for name, c := range map[string]struct {
		releases func(d *dataFixture)
		// needed is the index of the copy whose removal ends the pressure.
		needed int
		want   string
	}{
		"of a release that has been ready": {func(d *dataFixture) { d.release("2", time.Minute) }, 0, "Bound=2"},
		"the spare copy first":             {func(d *dataFixture) { d.passTrial("2"); d.release("3", time.Minute) }, 0, "Bound=3, Copy=2"},
		"the copy for a correction first":  {func(d *dataFixture) { d.failAfterServing(); d.release("3", time.Minute) }, 1, "Bound=3, Copy=1"},
	} {
		t.Run(name, func(t *testing.T) {
			withData(t, func(d *dataFixture) {
				c.releases(d)
				erased := d.copies()[c.needed]
				d.causeDiskPressure(erased)
				d.expectData(apps.ReasonAvailable, c.want)
				require.Len(d, d.eventsWithReason(filepath.Base(erased), "ClaimCopyRemoved"), 1)
				require.NotContains(d, d.status().Rollback.Next, filepath.Base(erased))
			})
		})
	}
}

func TestDiskPressureKeepsTheCopiesThatAreInUse(t *testing.T) {
	needs.Long(t)
	for name, use := range map[string]func(d *dataFixture){
		"restorable": func(d *dataFixture) { d.release("slow", time.Minute) },
		"declared": func(d *dataFixture) {
			d.passTrial("2")
			d.set.Objects = append(d.set.Objects, podAndClaimManifests(filepath.Base(d.copies()[0])).Objects...)
			d.apply()
		},
	} {
		t.Run(name, func(t *testing.T) {
			withData(t, func(d *dataFixture) {
				use(d)
				d.causeDiskPressure(d.copies()[0])
				require.Len(d, d.copies(), 1)
				require.NotEmpty(d, d.eventsWithReason("web-0", "Evicted"))
			})
		})
	}
}

func TestReleaseThatStaysEvictedIsReported(t *testing.T) {
	needs.Long(t)
	for name, tag := range map[string]string{"before it was ready": "slow", "after it has served": "2"} {
		t.Run(name, func(t *testing.T) {
			withData(t, func(d *dataFixture) {
				d.release(tag, time.Minute)
				d.causeDiskPressure(d.path("data"))
				for range 2 { // before and after the progress deadline
					d.advance(7 * time.Minute)
					require.Contains(d, d.status().Message, "waiting for web-0, which is evicted")
					require.Regexp(d, "is down .*; its update waits for the evicted pod web-0 to run again", d.cause(apps.ProblemUpdateWaiting))
					require.True(d, slices.ContainsFunc(d.a.Notices(), func(n problems.Notice) bool {
						return n.Confirmed.Kind == apps.ProblemUpdateWaiting && !n.Latest.SeemsOver
					}))
				}
			})
		})
	}
}

func TestCopyCanBeDeletedOnlyWhenNoRollbackRestoresIt(t *testing.T) {
	needs.Long(t)
	withData(t, func(d *dataFixture) {
		d.release("half", 15*time.Second)
		list, err := d.a.Claims(d.Context(), false)
		require.NoError(d, err)
		key := types.NamespacedName{Namespace: d.web.Namespace, Name: list.Items[1].Name}
		require.ErrorContains(d, d.a.DeleteClaim(d.Context(), key), "may still restore this copy")

		d.advance(failureTime)
		key.Name = claims.DisplacedBy(key.Name)
		require.Contains(d, d.status().Message, key.Name)
		require.NoError(d, d.a.DeleteClaim(d.Context(), key))
		d.advance(time.Second)
		d.expectData(apps.ReasonRolledBack, "Bound=1")
		require.NotContains(d, d.status().Message, key.Name)
	})
}
