package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
)

func (d *driver) NodeGetInfo(context.Context, *csi.NodeGetInfoRequest) (*csi.NodeGetInfoResponse, error) {
	return &csi.NodeGetInfoResponse{NodeId: d.nodeID, MaxVolumesPerNode: d.attachLimit, AccessibleTopology: d.nodeTopology()}, nil
}

func (*driver) NodeGetCapabilities(context.Context, *csi.NodeGetCapabilitiesRequest) (*csi.NodeGetCapabilitiesResponse, error) {
	reply := &csi.NodeGetCapabilitiesResponse{}
	for _, c := range []csi.NodeServiceCapability_RPC_Type{
		csi.NodeServiceCapability_RPC_STAGE_UNSTAGE_VOLUME, csi.NodeServiceCapability_RPC_GET_VOLUME_STATS,
		csi.NodeServiceCapability_RPC_EXPAND_VOLUME, csi.NodeServiceCapability_RPC_SINGLE_NODE_MULTI_WRITER,
	} {
		reply.Capabilities = append(reply.Capabilities,
			&csi.NodeServiceCapability{Type: &csi.NodeServiceCapability_Rpc{Rpc: &csi.NodeServiceCapability_RPC{Type: c}}})
	}
	return reply, nil
}

func (d *driver) NodeStageVolume(_ context.Context, r *csi.NodeStageVolumeRequest) (*csi.NodeStageVolumeResponse, error) {
	v, err := d.find(r.GetVolumeId())
	switch target := r.GetStagingTargetPath(); {
	case err != nil:
		return nil, err
	case d.checkAttach && (!v.Attached || r.GetPublishContext()[attachedKey] != d.nodeID):
		return nil, violation(v, "staged without an attachment or its context")
	case v.Staged != "" && v.Staged != target:
		return nil, violation(v, "staged at %s and at %s", v.Staged, target)
	case v.Block != (r.GetVolumeCapability().GetBlock() != nil):
		return nil, violation(v, "staged in the wrong mode")
	case !exists(target):
		return nil, violation(v, "staged at %s, which does not exist", target)
	case !v.Block:
		err = bind(d.path(v), target, false)
	case v.loop == nil:
		v.loop, err = attachLoop(d.path(v))
	}
	v.Staged = r.GetStagingTargetPath()
	return &csi.NodeStageVolumeResponse{}, err
}

func (d *driver) NodeUnstageVolume(_ context.Context, r *csi.NodeUnstageVolumeRequest) (*csi.NodeUnstageVolumeResponse, error) {
	v, err := d.find(r.GetVolumeId())
	switch {
	case err != nil:
		return nil, err
	case len(v.Targets) > 0:
		return nil, violation(v, "unstaged while it is published at %v", v.Targets)
	case v.Staged != "" && v.Staged != r.GetStagingTargetPath():
		return nil, violation(v, "staged at %s, but unstaged at %s", v.Staged, r.GetStagingTargetPath())
	case v.loop != nil:
		err = v.loop.Close()
	default:
		err = unmount(r.GetStagingTargetPath())
	}
	if err == nil {
		v.Staged, v.loop = "", nil
	}
	return &csi.NodeUnstageVolumeResponse{}, err
}

func (d *driver) NodePublishVolume(_ context.Context, r *csi.NodePublishVolumeRequest) (*csi.NodePublishVolumeResponse, error) {
	if r.GetVolumeContext()["csi.storage.k8s.io/ephemeral"] == "true" {
		if err := d.create(&volume{ID: r.GetVolumeId(), Inline: true}); err != nil {
			return nil, err
		}
	}
	v, err := d.find(r.GetVolumeId())
	if err != nil {
		return nil, err
	}
	source, target := v.Staged, r.GetTargetPath()
	switch {
	case !exists(filepath.Dir(target)):
		return nil, violation(v, "published at %s, whose parent does not exist", target)
	case v.Inline:
		source = d.path(v)
	case v.Staged != r.GetStagingTargetPath(), v.loop == nil && !mounted(v.Staged):
		return nil, violation(v, "published without being staged")
	case v.Block:
		source = v.loop.Name()
	}
	v.Targets[target] = true
	switch {
	case exists(target):
	case v.Block:
		err = os.WriteFile(target, nil, 0o600)
	default:
		err = os.Mkdir(target, 0o750)
	}
	return &csi.NodePublishVolumeResponse{}, errors.Join(err, bind(source, target, r.GetReadonly()))
}

func (d *driver) NodeUnpublishVolume(_ context.Context, r *csi.NodeUnpublishVolumeRequest) (*csi.NodeUnpublishVolumeResponse, error) {
	if err := unmount(r.GetTargetPath()); err != nil {
		return nil, err
	}
	// Without mount propagation the pod writes to the directory itself.
	err := os.RemoveAll(r.GetTargetPath())
	if v := d.volumes[r.GetVolumeId()]; v != nil && err == nil {
		delete(v.Targets, r.GetTargetPath())
		if v.Inline {
			err = d.remove(v)
		}
	}
	return &csi.NodeUnpublishVolumeResponse{}, err
}

func (d *driver) NodeExpandVolume(_ context.Context, r *csi.NodeExpandVolumeRequest) (*csi.NodeExpandVolumeResponse, error) {
	v, err := d.find(r.GetVolumeId())
	switch {
	case err != nil:
		return nil, err
	case v.Staged == "" || !exists(r.GetVolumePath()):
		return nil, violation(v, "expanded at %q, where it is not available", r.GetVolumePath())
	case v.loop != nil:
		err = unix.IoctlSetInt(int(v.loop.Fd()), unix.LOOP_SET_CAPACITY, 0)
	}
	return &csi.NodeExpandVolumeResponse{CapacityBytes: v.Bytes}, err
}

// NodeGetVolumeStats reports the requested size, so that tests can distinguish its response from a statfs by the node.
func (d *driver) NodeGetVolumeStats(_ context.Context, r *csi.NodeGetVolumeStatsRequest) (*csi.NodeGetVolumeStatsResponse, error) {
	v, err := d.find(r.GetVolumeId())
	if err != nil {
		return nil, err
	}
	return &csi.NodeGetVolumeStatsResponse{Usage: []*csi.VolumeUsage{
		{Unit: csi.VolumeUsage_BYTES, Total: v.Bytes, Available: v.Bytes},
	}}, nil
}

func mounted(path string) bool {
	is, _ := mountinfo.Mounted(path) // a missing path is not mounted
	return is
}

func bind(source, target string, readOnly bool) error {
	if mounted(target) {
		return nil
	}
	if !readOnly {
		return unix.Mount(source, target, "", unix.MS_BIND, "")
	}
	// A remount would not propagate out of the container, so the tree is read-only before it is attached.
	tree, err := unix.OpenTree(unix.AT_FDCWD, source, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC)
	if err != nil {
		return err
	}
	return errors.Join(unix.MountSetattr(tree, "", unix.AT_EMPTY_PATH, &unix.MountAttr{Attr_set: unix.MOUNT_ATTR_RDONLY}),
		unix.MoveMount(tree, "", unix.AT_FDCWD, target, unix.MOVE_MOUNT_F_EMPTY_PATH), unix.Close(tree))
}

func unmount(path string) error {
	if err := unix.Unmount(path, 0); !errors.Is(err, unix.EINVAL) && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

func attachLoop(path string) (*os.File, error) {
	backing, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	defer func() { _ = backing.Close() }()
	control, err := os.Open("/dev/loop-control")
	if err != nil {
		return nil, err
	}
	defer func() { _ = control.Close() }()
	number, err := unix.IoctlRetInt(int(control.Fd()), unix.LOOP_CTL_GET_FREE)
	if err != nil {
		return nil, err
	}
	device, err := os.OpenFile(fmt.Sprintf("/dev/loop%d", number), os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	config := unix.LoopConfig{Fd: uint32(backing.Fd()), Info: unix.LoopInfo64{Flags: unix.LO_FLAGS_AUTOCLEAR}}
	if err := unix.IoctlLoopConfigure(int(device.Fd()), &config); err != nil {
		return nil, errors.Join(err, device.Close()) // another process took it; the node retries
	}
	return device, nil
}
