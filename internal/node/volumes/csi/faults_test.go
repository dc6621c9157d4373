package csi

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/kubernetes/test/e2e/storage/drivers/csi-test/mock/service"

	"nodelet.dev/nodelet/internal/node/volumes/csi/lifecycle"
)

func fails(code codes.Code) handler {
	return func(context.Context, func() (any, error)) (any, error) { return nil, status.Error(code, "injected") }
}

func failsAfterEffect(_ context.Context, mock func() (any, error)) (any, error) {
	_, _ = mock()
	return nil, status.Error(codes.InvalidArgument, "injected")
}

func hangs(ctx context.Context, _ func() (any, error)) (any, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

func hangsAfterEffect(ctx context.Context, mock func() (any, error)) (any, error) {
	_, _ = mock()
	return hangs(ctx, nil)
}

// TestInterruptedCallsAreUndone: the agent stops during or after a call that took effect, and the pod is deleted meanwhile.
func TestInterruptedCallsAreUndone(t *testing.T) {
	for method, undo := range map[string][]string{
		"Stage": {"Unstage"}, "Publish": {"Unpublish", "Unstage"}, "Unpublish": {"Unpublish", "Unstage"}, "Unstage": {"Unstage"},
	} {
		for _, h := range []handler{failsAfterEffect, hangsAfterEffect} {
			for _, next := range []func(*node){(*node).restart, (*node).reboot} {
				run(t, service.Config{}, func(n *node) {
					n.handle(method, h)
					if _, err := n.Publish(n.t.Context(), claimRequest("a", "1")); err == nil {
						_ = n.Unpublish(n.t.Context(), "a")
					}
					next(n)
					require.Len(n.t, n.InUse(), 1, method)
					n.withLock(func() { n.calls, n.offline, n.handlers[method] = nil, true, nil })
					n.register()
					for _, uid := range n.Pods() {
						require.NoError(n.t, n.Unpublish(n.t.Context(), uid))
					}
					n.requireCalls(undo...)
					n.requireNoVolumes()
				})
			}
		}
	}
}

func TestUnstageIsSkippedOnlyAfterFinalErrorOnFirstStage(t *testing.T) {
	run(t, service.Config{}, func(n *node) {
		n.handle("Stage", fails(codes.InvalidArgument))
		n.requirePublishError(claimRequest("a", "1"), "injected")
		n.remove("a")
		n.requireCalls("Stage")
		for _, code := range []codes.Code{codes.DeadlineExceeded, codes.InvalidArgument} {
			n.handle("Stage", fails(code))
			n.requirePublishError(claimRequest("a", "1"), "injected")
		}
		n.remove("a")
		n.requireCalls("Stage", "Stage", "Unstage")
	})
}

func TestUnpublishIsSkippedAfterFinalErrorOnFirstPublish(t *testing.T) {
	run(t, service.Config{}, func(n *node) {
		n.handle("Publish", fails(codes.InvalidArgument))
		n.requirePublishError(claimRequest("a", "1"), "injected")
		n.requirePublishError(claimRequest("a", "1"), "injected")
		require.NoDirExists(n.t, n.root+"/pods/a/volumes/kubernetes.io~csi/pv-1")
		n.restart()
		n.register()
		n.remove("a")
		n.requireCalls("Stage", "Publish", "Publish", "Unstage")

		n.handle("Publish", func(context.Context, func() (any, error)) (any, error) {
			time.Sleep(waitTimeout + time.Second) // the pod is deleted meanwhile
			return nil, status.Error(codes.Unknown, "injected")
		})
		n.requirePublishError(claimRequest("a", "1"), "still waiting")
		n.remove("a")
		n.requireCalls("Stage", "Publish", "Unstage")
	})
}

func TestUnpublishErrorIsIgnoredOnlyAfterFinalPublishError(t *testing.T) {
	run(t, service.Config{}, func(n *node) {
		n.handle("Unpublish", fails(codes.Unknown))
		n.handle("Publish", fails(codes.DeadlineExceeded))
		n.requirePublishError(claimRequest("a", "1"), "injected")
		require.ErrorContains(n.t, n.Unpublish(n.t.Context(), "a"), "injected")
		n.handle("Publish", fails(codes.InvalidArgument))
		n.requirePublishError(claimRequest("a", "1"), "injected")
		n.restart()
		n.register()
		n.remove("a")
		n.requireCalls("Stage", "Publish", "Unpublish", "Publish", "Unpublish", "Unstage")

		n.handle("Publish", failsAfterEffect)
		n.requirePublishError(claimRequest("a", "1"), "injected")
		require.ErrorContains(n.t, n.Unpublish(n.t.Context(), "a"), "injected", "the target is still mounted")
	})
}

func TestRestartNeedsNeitherDriverNorAPIServer(t *testing.T) {
	run(t, service.Config{}, func(n *node) {
		path := n.publish(claimRequest("a", "1"))
		n.restart()
		n.offline = true
		require.Equal(n.t, path, n.publish(claimRequest("a", "1")))
		n.register()
		time.Sleep(time.Hour)
		n.requireCalls("Stage", "Publish")
	})
}

func TestRebootWithoutAPIServer(t *testing.T) {
	for _, c := range []struct {
		attach, secret bool
		wantErr        string
	}{
		{attach: true, wantErr: "the volume may be attached to another node"},
		{secret: true, wantErr: "the API server is not reachable"},
		{},
	} {
		run(t, service.Config{DisableAttach: !c.attach}, func(n *node) {
			if c.secret {
				n.pv.CSI.NodeStageSecretRef = &corev1.SecretReference{Namespace: "system", Name: "key"}
			}
			r := claimRequest("a", "1")
			n.publish(r)
			n.requireCalls("Stage", "Publish")
			n.reboot()
			n.offline = true
			if !c.attach {
				n.requirePublishError(r, "CSI driver mock.example.com is not registered on this node")
			}
			n.register()
			if c.wantErr != "" {
				n.requirePublishError(r, c.wantErr)
				n.requireCalls()
				n.withLock(func() { n.offline = false })
			}
			n.publish(r)
			n.requireCalls("Stage", "Publish")
		})
	}
}

// TestLostMountsAreRestored: a node in a container restarts with the same boot ID, and an administrator can unmount.
func TestLostMountsAreRestored(t *testing.T) {
	run(t, service.Config{}, func(n *node) {
		n.csiDriver.Spec.RequiresRepublish = new(true)
		n.publish(claimRequest("a", "1"))
		n.requireCalls("Stage", "Publish")
		n.withLock(func() { clear(n.mounts) })
		time.Sleep(2 * lifecycle.Period)
		n.requireCalls() // a republish would bind the empty staging directory
		n.publish(claimRequest("a", "1"))
		n.requireCalls("Stage", "Publish")

		n.withLock(func() { delete(n.mounts, n.requests["Stage"].(*spec.NodeStageVolumeRequest).GetStagingTargetPath()) })
		n.publish(claimRequest("b", "1"))
		n.requireCalls("Stage", "Publish")
	})
}

func TestPublishInAnotherMountNamespaceIsAnError(t *testing.T) {
	run(t, service.Config{}, func(n *node) {
		n.handle("Publish", func(context.Context, func() (any, error)) (any, error) { return &spec.NodePublishVolumeResponse{}, nil })
		n.requirePublishError(claimRequest("a", "1"), "the driver must mount "+n.root)
		n.remove("a")
	})
}

func TestHungCallDelaysOnlyItsVolume(t *testing.T) {
	run(t, service.Config{}, func(n *node) {
		n.handle("Publish", hangsAfterEffect)
		began := time.Now()
		n.requirePublishError(claimRequest("a", "1"), "still waiting for CSI driver mock.example.com (NodePublishVolume)")
		n.handle("Publish", nil)
		n.publish(claimRequest("b", "2"))
		require.Equal(n.t, waitTimeout, time.Since(began))
		require.NoError(n.t, n.Unpublish(n.t.Context(), "b"))
		n.requireCalls("Stage", "Publish", "Stage", "Publish", "Unpublish", "Unstage")

		require.ErrorContains(n.t, n.Unpublish(n.t.Context(), "a"), "still waiting")
		n.requireCalls() // an unpublish now could finish before the hung publish
		time.Sleep(callTimeout)
		n.requireCalls("Unpublish", "Unstage")
		n.requireNoVolumes()
	})
}

func TestWaitingPodIsDeletedWithoutItsDriver(t *testing.T) {
	run(t, service.Config{}, func(n *node) {
		n.Deregister(driverName, "/csi.sock")
		n.requirePublishError(claimRequest("a", "1"), "is not registered")
		n.remove("a")
	})
}

func TestUnknownVolumeDoesNotBlockItsPod(t *testing.T) {
	run(t, service.Config{}, func(n *node) {
		n.requirePublishError(claimRequest("a", "unknown"), "NodeStageVolume of CSI driver mock.example.com failed: NotFound")
		n.remove("a")
	})
}

// A failed or incomplete NodeUnpublishVolume never leads to deleting the volume's files (INV-15).
func TestIncompleteUnpublishDeletesNothing(t *testing.T) {
	run(t, service.Config{}, func(n *node) {
		path := n.publish(claimRequest("a", "1"))
		data := filepath.Join(path, "data")
		require.NoError(n.t, os.WriteFile(data, nil, 0o600))
		requireDataKept := func(h handler, message string) {
			n.handle("Unpublish", h)
			require.ErrorContains(n.t, n.Unpublish(n.t.Context(), "a"), message)
			require.FileExists(n.t, data)
			require.Equal(n.t, []types.UID{"a"}, n.Pods())
		}
		noOp := func(context.Context, func() (any, error)) (any, error) {
			return &spec.NodeUnpublishVolumeResponse{}, nil
		}
		requireDataKept(fails(codes.Internal), "injected")
		requireDataKept(fails(codes.NotFound), "is still mounted")
		requireDataKept(noOp, "is still mounted")
		n.withLock(func() { delete(n.mounts, path) })
		requireDataKept(noOp, "left files")
		n.requireCalls("Stage", "Publish", "Unpublish", "Unpublish", "Unpublish", "Unpublish")
		require.NoError(n.t, os.Remove(data))
		n.remove("a")
	})
}

func TestFailedUnstageIsRetried(t *testing.T) {
	run(t, service.Config{}, func(n *node) {
		n.publish(claimRequest("a", "1"))
		n.handle("Unstage", failsAfterEffect)
		require.NoError(n.t, n.Unpublish(n.t.Context(), "a"))
		time.Sleep(4 * time.Second)
		n.requireCalls("Stage", "Publish", "Unpublish", "Unstage", "Unstage", "Unstage")
		require.Contains(n.t, n.eventText(), "cannot release volume 1")
		require.Len(n.t, n.InUse(), 1)

		n.publish(claimRequest("b", "1"))
		time.Sleep(time.Hour)
		n.requireCalls("Stage", "Publish")
		n.handle("Unstage", nil)
		n.remove("b")
	})
}

func TestDriverIsNotCalledIfRecordWriteFails(t *testing.T) {
	run(t, service.Config{}, func(n *node) {
		n.publish(claimRequest("a", "1"))
		dir := n.o.checkpointDir()
		require.NoError(n.t, os.Rename(dir, dir+".moved"))
		require.NoError(n.t, os.WriteFile(dir, nil, 0o600))
		n.requirePublishError(claimRequest("b", "1"), "cannot write the record")
		require.ErrorContains(n.t, n.Unpublish(n.t.Context(), "a"), "cannot write the record")
		n.requireCalls("Stage", "Publish")
		require.NoError(n.t, os.Remove(dir))
		require.NoError(n.t, os.Rename(dir+".moved", dir))
		require.NoError(n.t, n.Unpublish(n.t.Context(), "b"))
		n.remove("a")
	})
}

func TestDamagedRecordBlocksOnlyItsVolume(t *testing.T) {
	run(t, service.Config{}, func(n *node) {
		n.publish(claimRequest("a", "1"))
		record := n.o.checkpointPath(&lifecycle.Volume{Driver: driverName, Handle: "1"})
		require.NoError(n.t, os.WriteFile(record, []byte("{"), 0o600))
		n.restart()
		n.register()
		n.requirePublishError(claimRequest("b", "1"), record)
		require.Contains(n.t, n.eventText(), record)
		n.publish(claimRequest("b", "2"))
	})
}

func TestUpgradeUnblocksTeardownAfterFailedPublish(t *testing.T) {
	run(t, service.Config{}, func(n *node) {
		n.handle("Unpublish", fails(codes.Unknown))
		n.handle("Publish", fails(codes.DeadlineExceeded)) // earlier nodelet versions recorded every failure like this one
		n.requirePublishError(claimRequest("a", "1"), "injected")
		require.NoError(n.t, os.Remove(n.root+"/pods/a/volumes/kubernetes.io~csi/pv-1/vol_data.json"))
		n.restart()
		n.register()
		n.remove("a")
	})
}
