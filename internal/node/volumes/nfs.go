package volumes

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/claims"
	"nodelet.dev/nodelet/internal/host/readlimit"
	"nodelet.dev/nodelet/internal/pod"
)

// nfsDir is the kubelet's directory for NFS mounts, below the volumes of a pod.
const nfsDir = "kubernetes.io~nfs"

const (
	nfsTimeout     = time.Minute
	nfsOutputBytes = 1024
)

var errNothingMounted = errors.New("mount succeeded but mounted nothing; remove the option bg or nofail")

// nfsPlugin mounts NFS exports with mount(8), whose helper resolves the server and negotiates the protocol version.
// It never accesses a mounted export: that blocks while the server is unreachable.
type nfsPlugin struct{ *host }

func (np nfsPlugin) setUp(ctx context.Context, p *corev1.Pod, v *corev1.Volume) error {
	_, err := np.source(ctx, p, v)
	return err
}

func (np nfsPlugin) source(ctx context.Context, p *corev1.Pod, v *corev1.Volume) (source, error) {
	path, err := np.mount(ctx, p, v.Name, claims.NFSVolume(v.Name, v.NFS, nil))
	return source{path: path, readOnly: v.NFS.ReadOnly, remote: true}, err
}

// mount returns the mount point of an export. It checks the mount table on each call, so that no container gets the bare directory.
func (np nfsPlugin) mount(ctx context.Context, p *corev1.Pod, volume string, export claims.Volume) (string, error) {
	dir := filepath.Join(np.PodDir(p.UID), volumesDir, nfsDir)
	target := filepath.Join(dir, export.Name)
	if err := errors.Join(claims.CheckExport(export.Path), os.MkdirAll(dir, dirMode)); err != nil {
		return "", setUpError(volume, "%w", err)
	}
	points, err := mountsBelow(dir)
	if err == nil && !slices.Contains(points, target) {
		err = mountNFS(ctx, export, target)
		// Trust the mount table, not the exit code: a concurrent call may have mounted it, and option bg succeeds
		// without a mount.
		points, _ = mountsBelow(dir)
	}
	if slices.Contains(points, target) {
		return target, nil
	}
	if errors.Is(ctx.Err(), context.Canceled) { // the pod was deleted, which is no failure to report
		return "", volumeError(pod.ClassCancelled, volume, ctx.Err())
	}
	if err == nil {
		err = errNothingMounted
	}
	return "", setUpError(volume, "cannot mount NFS export %.300q: %w", export.Path, err)
}

func mountNFS(ctx context.Context, export claims.Volume, target string) error {
	if err := os.MkdirAll(target, dirMode); err != nil {
		return err
	}
	args := []string{"-t", "nfs"}
	if export.Options != "" {
		args = append(args, "-o", export.Options)
	}
	ctx, cancel := context.WithTimeout(ctx, nfsTimeout)
	defer cancel()
	output := readlimit.Buffer{Limit: nfsOutputBytes}
	cmd := exec.CommandContext(ctx, "mount", append(args, export.Path, target)...)
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = &output, &output, time.Second
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) } // the helper too
	switch err := cmd.Run(); {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return fmt.Errorf("the server did not answer in time: %w", ctx.Err())
	case !hasNFSHelper():
		return errors.New("mount.nfs is not installed; install the package nfs-common or nfs-utils")
	default:
		return fmt.Errorf("%w: %q", err, bytes.TrimSpace(output.Bytes()))
	}
}

func hasNFSHelper() bool {
	_, err := exec.LookPath("mount.nfs")
	return err == nil || exists("/sbin/mount.nfs")
}
