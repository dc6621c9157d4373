package csi

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"github.com/moby/sys/mountinfo"
	"google.golang.org/grpc/codes"

	"nodelet.dev/nodelet/internal/host/filetree"
	"nodelet.dev/nodelet/internal/node/volumes/csi/lifecycle"
)

const dirMode = 0o750

func (o *operation) stage(ctx, podCtx context.Context) error {
	r, err := o.stageRequest(podCtx)
	if err != nil {
		return err
	}
	path := r.GetStagingTargetPath()
	prepare := func() error {
		if err := prepareStaging(&o.volume); err != nil {
			return err
		}
		// MkdirAll would stat the path, which fails on the broken mount that this call is to repair.
		if err := os.Mkdir(path, dirMode); !errors.Is(err, fs.ErrExist) {
			return err
		}
		return nil
	}
	return o.mount(o.volume.Staging, prepare, func() error {
		_, err := call(ctx, o.m, o.driver, "NodeStageVolume", spec.NodeClient.NodeStageVolume, r)
		return err
	})
}

// mount persists the intent to stage or publish at a path, prepares the path and calls the driver. If a first attempt
// had no effect, the intent is rolled back, because some drivers fail to unmount a volume that they never mounted.
func (o *operation) mount(at lifecycle.Mount, prepare, callDriver func() error) error {
	err := o.recordIntent()
	if err == nil {
		err = prepare()
	}
	called := err == nil
	if called {
		err = callDriver()
	}
	if err == nil {
		points, err := o.m.mountsBelow(at.Path)
		o.mounted = slices.Contains(points, at.Path)
		return err
	}
	if errors.Is(err, errObsolete) {
		return err
	}
	rollBack := at.State == lifecycle.Absent && (!called || isFinal(err)) && o.removePath(at.Path, nil) == nil
	o.m.mu.Lock()
	defer o.m.mu.Unlock()
	if called {
		o.liveVolume.RecordFailure(o.step, isFinal(err))
	}
	if rollBack {
		o.liveVolume.RollBackIntent(o.step)
	}
	return err
}

func (o *operation) publish(ctx, podCtx context.Context) error {
	r, err := o.publishRequest(podCtx)
	if err != nil {
		return err
	}
	path := r.GetTargetPath()
	if err := o.mount(o.publication.Target, func() error { return o.m.o.prepareTarget(&o.volume, &o.publication) }, func() error {
		_, err := call(ctx, o.m, o.driver, "NodePublishVolume", spec.NodeClient.NodePublishVolume, r)
		return err
	}); err != nil {
		return err
	}
	// The runtime would create the path, and the pod would write to the node's disk.
	if !o.mounted && !filetree.Exists(path) {
		return fmt.Errorf("CSI driver %s reported success, but %s does not exist; the driver must mount %s at the same path "+
			"with mountPropagation Bidirectional", o.volume.Driver, path, o.m.o.Root)
	}
	if !o.volume.Block && o.publication.NeedsFSGroupChange(o.driver.Capabilities) {
		if err := o.m.o.ApplyFSGroup(podCtx, o.pod(), path); err != nil {
			return err
		}
	}
	if o.step.Op == lifecycle.Publish {
		o.expand(ctx, podCtx) // before the first container starts
	}
	return nil
}

func (o *operation) unpublish(ctx context.Context) error {
	if err := o.recordIntent(); err != nil {
		return err
	}
	r := &spec.NodeUnpublishVolumeRequest{VolumeId: o.volume.Handle, TargetPath: o.publication.Target.Path}
	_, err := call(ctx, o.m, o.driver, "NodeUnpublishVolume", spec.NodeClient.NodeUnpublishVolume, r)
	if o.publication.PublishRejected && isFinal(err) && o.removePath(r.GetTargetPath(), nil) == nil {
		return nil
	}
	return o.removePath(r.GetTargetPath(), err)
}

func (o *operation) unstage(ctx context.Context) (err error) {
	if err := o.recordIntent(); err != nil {
		return err
	}
	r := &spec.NodeUnstageVolumeRequest{VolumeId: o.volume.Handle, StagingTargetPath: o.volume.Staging.Path}
	if o.driver.Stage { // an upgrade of the driver may have dropped the capability
		_, err = call(ctx, o.m, o.driver, "NodeUnstageVolume", spec.NodeClient.NodeUnstageVolume, r)
	}
	return o.removePath(r.GetStagingTargetPath(), err)
}

// removePath checks that the driver has released a path, and removes it. It deletes no file in it: those may be the
// volume's data (INV-15). A driver that does not know the volume has nothing to undo.
func (o *operation) removePath(path string, result error) error {
	if result != nil && codeOf(result) != codes.NotFound {
		return result
	}
	points, err := o.m.mountsBelow(path)
	if err != nil {
		return err
	}
	if len(points) > 0 {
		return errors.Join(result, fmt.Errorf("%s is still mounted after %s of CSI driver %s", points[0], o.step.Op, o.volume.Driver))
	}
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%s of CSI driver %s left files, which nodelet does not delete: %w", o.step.Op, o.volume.Driver, err)
	}
	if path == o.volume.Staging.Path {
		cleanStaging(&o.volume)
	} else {
		o.m.o.cleanTarget(&o.volume, &o.publication)
	}
	return nil
}

// mountsBelow returns the mount points at and below a path. It does not access the path, whose file system may hang.
func mountsBelow(path string) ([]string, error) {
	parent, err := filepath.EvalSymlinks(filepath.Dir(path))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	resolved := filepath.Join(parent, filepath.Base(path))
	infos, err := mountinfo.GetMounts(mountinfo.PrefixFilter(resolved))
	if err != nil {
		return nil, fmt.Errorf("cannot read the mount table: %w", err)
	}
	var points []string
	for _, info := range infos {
		points = append(points, path+strings.TrimPrefix(info.Mountpoint, resolved))
	}
	return points, nil
}
