package main

import (
	"context"
	"os"

	"github.com/container-storage-interface/spec/lib/go/csi"
)

// attachedKey is set in the publish context, which the node must pass on.
const attachedKey = "attachedTo"

func (d *driver) nodeTopology() *csi.Topology {
	if !d.topology {
		return nil
	}
	return &csi.Topology{Segments: map[string]string{"topology.hostpath.csi/node": d.nodeID}}
}

func (d *driver) GetPluginInfo(context.Context, *csi.GetPluginInfoRequest) (*csi.GetPluginInfoResponse, error) {
	return &csi.GetPluginInfoResponse{Name: d.name, VendorVersion: "1"}, nil
}

func (*driver) Probe(context.Context, *csi.ProbeRequest) (*csi.ProbeResponse, error) {
	return &csi.ProbeResponse{}, nil
}

func (d *driver) GetPluginCapabilities(context.Context, *csi.GetPluginCapabilitiesRequest) (*csi.GetPluginCapabilitiesResponse, error) {
	services := []csi.PluginCapability_Service_Type{csi.PluginCapability_Service_CONTROLLER_SERVICE}
	if d.topology {
		services = append(services, csi.PluginCapability_Service_VOLUME_ACCESSIBILITY_CONSTRAINTS)
	}
	reply := &csi.GetPluginCapabilitiesResponse{}
	for _, s := range services {
		reply.Capabilities = append(reply.Capabilities,
			&csi.PluginCapability{Type: &csi.PluginCapability_Service_{Service: &csi.PluginCapability_Service{Type: s}}})
	}
	return reply, nil
}

func (d *driver) ControllerGetCapabilities(
	context.Context, *csi.ControllerGetCapabilitiesRequest,
) (*csi.ControllerGetCapabilitiesResponse, error) {
	calls := []csi.ControllerServiceCapability_RPC_Type{
		csi.ControllerServiceCapability_RPC_CREATE_DELETE_VOLUME, csi.ControllerServiceCapability_RPC_EXPAND_VOLUME,
		csi.ControllerServiceCapability_RPC_SINGLE_NODE_MULTI_WRITER,
	}
	if d.attach {
		calls = append(calls, csi.ControllerServiceCapability_RPC_PUBLISH_UNPUBLISH_VOLUME)
	}
	reply := &csi.ControllerGetCapabilitiesResponse{}
	for _, c := range calls {
		reply.Capabilities = append(reply.Capabilities,
			&csi.ControllerServiceCapability{Type: &csi.ControllerServiceCapability_Rpc{Rpc: &csi.ControllerServiceCapability_RPC{Type: c}}})
	}
	return reply, nil
}

func (d *driver) CreateVolume(_ context.Context, r *csi.CreateVolumeRequest) (*csi.CreateVolumeResponse, error) {
	v := &volume{ID: r.GetName(), Bytes: r.GetCapacityRange().GetRequiredBytes()}
	for _, c := range r.GetVolumeCapabilities() {
		v.Block = c.GetBlock() != nil
	}
	created := &csi.Volume{VolumeId: v.ID, CapacityBytes: v.Bytes}
	if d.topology {
		created.AccessibleTopology = []*csi.Topology{d.nodeTopology()}
	}
	return &csi.CreateVolumeResponse{Volume: created}, d.create(v)
}

func (d *driver) DeleteVolume(_ context.Context, r *csi.DeleteVolumeRequest) (*csi.DeleteVolumeResponse, error) {
	v := d.volumes[r.GetVolumeId()]
	switch {
	case v == nil:
		return &csi.DeleteVolumeResponse{}, nil
	case v.Staged != "":
		return nil, violation(v, "deleted while it is staged")
	}
	return &csi.DeleteVolumeResponse{}, d.remove(v)
}

func (d *driver) ControllerPublishVolume(
	_ context.Context, r *csi.ControllerPublishVolumeRequest,
) (*csi.ControllerPublishVolumeResponse, error) {
	v, err := d.find(r.GetVolumeId())
	if err != nil {
		return nil, err
	}
	if r.GetNodeId() != d.nodeID {
		return nil, violation(v, "attached to node %q", r.GetNodeId())
	}
	v.Attached = true
	return &csi.ControllerPublishVolumeResponse{PublishContext: map[string]string{attachedKey: d.nodeID}}, nil
}

func (d *driver) ControllerUnpublishVolume(
	_ context.Context, r *csi.ControllerUnpublishVolumeRequest,
) (*csi.ControllerUnpublishVolumeResponse, error) {
	if v := d.volumes[r.GetVolumeId()]; v != nil {
		if d.checkAttach && v.Staged != "" {
			return nil, violation(v, "detached while it is staged")
		}
		v.Attached = false
	}
	return &csi.ControllerUnpublishVolumeResponse{}, nil
}

func (d *driver) ControllerExpandVolume(
	_ context.Context, r *csi.ControllerExpandVolumeRequest,
) (*csi.ControllerExpandVolumeResponse, error) {
	v, err := d.find(r.GetVolumeId())
	if err != nil {
		return nil, err
	}
	v.Bytes = max(v.Bytes, r.GetCapacityRange().GetRequiredBytes())
	if v.Block {
		err = os.Truncate(d.path(v), v.Bytes)
	}
	return &csi.ControllerExpandVolumeResponse{CapacityBytes: v.Bytes, NodeExpansionRequired: d.nodeExpand}, err
}
