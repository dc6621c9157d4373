package volumes

import (
	"cmp"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/pv"
	"nodelet.dev/nodelet/internal/host/mounttable"
	"nodelet.dev/nodelet/internal/host/nfs"
	"nodelet.dev/nodelet/internal/pod"
)

// nfsDir is the kubelet's directory for NFS mounts, below the volumes of a pod.
const nfsDir = "kubernetes.io~nfs"

// nfsPlugin mounts NFS exports. It never accesses a mounted export: that blocks while the server is unreachable.
type nfsPlugin struct{ *host }

func (np nfsPlugin) setUp(ctx context.Context, p *corev1.Pod, v *corev1.Volume) error {
	_, err := np.source(ctx, p, v)
	return err
}

func (np nfsPlugin) source(ctx context.Context, p *corev1.Pod, v *corev1.Volume) (source, error) {
	path, err := np.mount(ctx, p, v.Name, pv.NFSVolume(v.Name, v.NFS, nil))
	return source{path: path, readOnly: v.NFS.ReadOnly, remote: true}, err
}

// mount returns the mount point of an export. It checks the mount table on each call, so that no container gets the bare directory.
func (np nfsPlugin) mount(ctx context.Context, p *corev1.Pod, volume string, export pv.Volume) (string, error) {
	dir := filepath.Join(np.PodDir(p.UID), volumesDir, nfsDir)
	target := filepath.Join(dir, export.Name)
	if err := errors.Join(pv.CheckExport(export.Path), os.MkdirAll(dir, dirMode)); err != nil {
		return "", pod.VolumeErrorf(volume, "%w", err)
	}
	points, err := mounttable.MountsBelow(dir)
	if err == nil && !slices.Contains(points, target) {
		err = nfs.Mount(ctx, export.Path, export.Options, target)
		// Trust the mount table, not the exit code: a concurrent call may have mounted it, and option bg succeeds
		// without a mount.
		points, _ = mounttable.MountsBelow(dir)
	}
	if slices.Contains(points, target) {
		return target, nil
	}
	if errors.Is(ctx.Err(), context.Canceled) { // the pod was deleted, which is no failure to report
		return "", pod.VolumeError(pod.ClassCancelled, volume, ctx.Err())
	}
	return "", pod.VolumeErrorf(volume, "cannot mount NFS export %.300q: %w", export.Path, cmp.Or(err, nfs.ErrNothingMounted))
}
