package csi

import (
	"context"
	"errors"
	"fmt"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	statsapi "k8s.io/kubelet/pkg/apis/stats/v1alpha1"

	"nodelet.dev/nodelet/internal/node/volumes/csi/lifecycle"
)

// expand grows the volume if its claim asks for that. A failure does not block the pod: the next check retries.
func (o *operation) expand(ctx, podCtx context.Context) {
	if !o.driver.Expand || o.publication.Inline || o.publication.Spec.ReadOnly {
		return
	}
	claim, pv, err := o.m.o.claim(podCtx, &o.publication)
	if err != nil || pv.Spec.CSI.Driver != o.volume.Driver || pv.Spec.CSI.VolumeHandle != o.volume.Handle {
		return // no expansion is known to be requested
	}
	size, report := lifecycle.Expansion(claim, pv, o.volume.Size)
	if size.IsZero() {
		return
	}
	record := func(step Expansion, failure error) error {
		if !report {
			return nil
		}
		return o.m.o.Cluster.RecordExpansion(ctx, claim, step, size, failure)
	}
	if err = record(ExpansionStarted, nil); err == nil {
		err = o.callExpand(ctx, pv.Spec.CSI.NodeExpandSecretRef, size)
		err = errors.Join(err, record(expansionResult(err, claim, size), err))
	}
	if err != nil {
		o.m.o.Events.Pod(o.pod(), "", corev1.EventTypeWarning, "FileSystemResizeFailed",
			fmt.Sprintf("cannot expand claim %s to %s: %v", claim.Name, &size, err))
		return
	}
	o.m.mu.Lock()
	o.liveVolume.Size = size.Value()
	o.m.mu.Unlock()
	o.m.o.Events.Pod(o.pod(), "", corev1.EventTypeNormal, "FileSystemResizeSuccessful",
		fmt.Sprintf("Expanded claim %s to %s", claim.Name, &size))
}

func (o *operation) callExpand(ctx context.Context, ref *corev1.SecretReference, size resource.Quantity) error {
	secrets, err := o.secrets(ctx, ref)
	if err != nil {
		return err
	}
	_, err = call(ctx, o.m, o.driver, "NodeExpandVolume", spec.NodeClient.NodeExpandVolume, &spec.NodeExpandVolumeRequest{
		VolumeId: o.volume.Handle, VolumePath: o.publication.Target.Path, StagingTargetPath: o.stagingPath(),
		CapacityRange: &spec.CapacityRange{RequiredBytes: size.Value()}, VolumeCapability: o.capability(), Secrets: secrets,
	})
	return err
}

// expansionResult maps the driver's response to an expansion state. A failed size that the user no longer requests is
// marked infeasible, so that the resizer can continue with the new one.
func expansionResult(err error, claim *corev1.PersistentVolumeClaim, size resource.Quantity) Expansion {
	switch code := codeOf(err); {
	case err == nil:
		return ExpansionDone
	case code == codes.InvalidArgument, code == codes.OutOfRange, code == codes.NotFound,
		isFinal(err) && claim.Spec.Resources.Requests.Storage().Cmp(size) != 0:
		return ExpansionInfeasible
	}
	return ExpansionFailed
}

// measure updates the volume's statistics. After a failure there are none, rather than stale ones.
func (o *operation) measure(ctx context.Context) error {
	if !o.driver.Stats {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, statsTimeout)
	defer cancel()
	response, err := call(ctx, o.m, o.driver, "NodeGetVolumeStats", spec.NodeClient.NodeGetVolumeStats,
		&spec.NodeGetVolumeStatsRequest{VolumeId: o.volume.Handle, VolumePath: o.publication.Target.Path, StagingTargetPath: o.stagingPath()})
	var stats *statsapi.FsStats
	if len(response.GetUsage()) > 0 {
		// The kubelet reports zero for a unit that the driver omits.
		var bytes, inodes *spec.VolumeUsage
		for _, u := range response.GetUsage() {
			switch u.GetUnit() {
			case spec.VolumeUsage_BYTES:
				bytes = u
			case spec.VolumeUsage_INODES:
				inodes = u
			default:
			}
		}
		count := func(n int64) *uint64 { return new(uint64(max(n, 0))) }
		stats = &statsapi.FsStats{
			Time: metav1.Now(), CapacityBytes: count(bytes.GetTotal()), AvailableBytes: count(bytes.GetAvailable()),
			UsedBytes: count(bytes.GetUsed()),
			Inodes:    count(inodes.GetTotal()), InodesFree: count(inodes.GetAvailable()), InodesUsed: count(inodes.GetUsed()),
		}
	}
	o.m.mu.Lock()
	defer o.m.mu.Unlock()
	o.liveVolume.stats = stats
	return err
}
