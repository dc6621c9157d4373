package e2e

import (
	"context"
	"errors"
	"net"
	"path/filepath"
	"strings"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/types"
	registerapi "k8s.io/kubelet/pkg/apis/pluginregistration/v1"

	"nodelet.dev/nodelet/internal/apis/kubeclient"
	"nodelet.dev/nodelet/internal/cluster"
	"nodelet.dev/nodelet/internal/node/volumes/csi"
)

const csiAttachManifest = `
apiVersion: v1
kind: Secret
metadata: {name: key}
stringData: {password: open}
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: attachable}
spec:
  capacity: {storage: 1Gi}
  accessModes: [ReadWriteOnce]
  csi: {driver: tapes.example.com, volumeHandle: one, nodeStageSecretRef: {namespace: storage, name: key}}
---
apiVersion: v1
kind: Pod
metadata: {name: user}
spec:
  nodeName: edge
  terminationGracePeriodSeconds: 0
  volumes:
  - name: data
    ephemeral:
      volumeClaimTemplate:
        spec: {volumeName: attachable, storageClassName: "", accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
  containers: [{name: main, image: "nodelet.local/busybox:1", volumeMounts: [{name: data, mountPath: /data}]}]
`

// testStorageRequests sends each request of the CSI node side through the Node authorizer and NodeRestriction.
func testStorageRequests(u *clusterClient) {
	t, ctx := u.t, u.t.Context()
	kubeconfig, err := u.plane.Kubeconfig("system:node:edge", "system:nodes")
	require.NoError(t, err)
	config, err := kubeclient.Load(kubeconfig)
	require.NoError(t, err)
	client, err := kubeclient.New(config, "nodelet/test")
	require.NoError(t, err)
	storage := cluster.NewStorage("edge")
	storage.Connect(client)

	driver, err := storage.Driver(ctx, "tapes.example.com")
	require.NoError(t, err)
	require.Nil(t, driver)
	attachment, err := storage.Attachment(ctx, "tapes.example.com", "one")
	require.NoError(t, err)
	require.Nil(t, attachment)

	u.apply(csiAttachManifest)
	u.eventually("the controller has created the attachment", func() bool {
		attachment, err = storage.Attachment(ctx, "tapes.example.com", "one")
		return err == nil && attachment != nil
	})
	data, err := storage.Secret(ctx, types.NamespacedName{Namespace: u.namespace, Name: "key"})
	require.NoError(t, err)
	require.Equal(t, map[string]string{"password": "open"}, data)
	p := u.pod("user")
	token, err := storage.Token(ctx, &p, storagev1.TokenRequest{})
	require.NoError(t, err)
	require.NotEmpty(t, token.Token)

	u.kubectl("patch", "pvc", "user-data", "--subresource=status", "--type=merge", "-p", `{"status": {
		"allocatedResourceStatuses": {"storage": "NodeResizePending"}, "conditions": [{"type": "FileSystemResizePending", "status": "True"}]}}`)
	claim, _, err := storage.Claim(ctx, types.NamespacedName{Namespace: u.namespace, Name: "user-data"})
	require.NoError(t, err)
	stale, size := claim.DeepCopy(), resource.MustParse("2Gi")
	for step, phase := range map[csi.Expansion]corev1.ClaimResourceStatus{
		csi.ExpansionStarted: corev1.PersistentVolumeClaimNodeResizeInProgress, csi.ExpansionInfeasible: corev1.PersistentVolumeClaimNodeResizeInfeasible,
	} {
		require.NoError(t, storage.RecordExpansion(ctx, claim, step, size, errors.New("too large")))
		require.Equal(t, phase, claim.Status.AllocatedResourceStatuses[corev1.ResourceStorage])
	}
	require.ErrorContains(t, storage.RecordExpansion(ctx, stale, csi.ExpansionDone, size, nil), "has been modified")
	require.NoError(t, storage.RecordExpansion(ctx, claim, csi.ExpansionDone, size, nil))
	require.Equal(t, "2Gi", u.kubectl("get", "pvc", "user-data", "-o",
		"jsonpath={.status.capacity.storage}{.status.conditions}{.status.allocatedResourceStatuses}"))
}

// stubCSIDriver is a CSI driver and its registrar, without volumes.
type stubCSIDriver struct {
	spec.UnimplementedNodeServer
	registerapi.UnimplementedRegistrationServer
	id, zone string
}

func (stubCSIDriver) GetInfo(context.Context, *registerapi.InfoRequest) (*registerapi.PluginInfo, error) {
	return &registerapi.PluginInfo{Type: registerapi.CSIPlugin, Name: "idle.example.com", SupportedVersions: []string{"1.0.0"}}, nil
}

func (stubCSIDriver) NotifyRegistrationStatus(context.Context, *registerapi.RegistrationStatus) (*registerapi.RegistrationStatusResponse, error) {
	return &registerapi.RegistrationStatusResponse{}, nil
}

func (d stubCSIDriver) NodeGetInfo(context.Context, *spec.NodeGetInfoRequest) (*spec.NodeGetInfoResponse, error) {
	return &spec.NodeGetInfoResponse{
		NodeId: d.id, MaxVolumesPerNode: 7, AccessibleTopology: &spec.Topology{Segments: map[string]string{"idle.example.com/zone": d.zone}},
	}, nil
}

func (stubCSIDriver) NodeGetCapabilities(context.Context, *spec.NodeGetCapabilitiesRequest) (*spec.NodeGetCapabilitiesResponse, error) {
	return &spec.NodeGetCapabilitiesResponse{}, nil
}

// testCSINode registers a driver with the agent. The API server refuses to change an entry of a CSINode in place.
func testCSINode(u *clusterClient) {
	serve := func(socket string, d stubCSIDriver) *grpc.Server {
		listener, err := net.Listen("unix", filepath.Join(u.node.dir, "root", "plugins_registry", socket))
		require.NoError(u.t, err)
		server := grpc.NewServer()
		spec.RegisterNodeServer(server, d)
		registerapi.RegisterRegistrationServer(server, d)
		go func() { _ = server.Serve(listener) }()
		u.t.Cleanup(server.Stop)
		return server
	}
	await := func(want string) {
		u.eventually("the CSINode has "+want, func() bool {
			return want == u.kubectl("get", "csinodes", "-o", "jsonpath={.items[*].spec.drivers[*]['nodeID','allocatable.count']}")
		})
	}
	first := serve("1", stubCSIDriver{id: "first", zone: "a"})
	await("first 7")
	require.Contains(u.t, u.kubectl("get", "node", "edge", "--show-labels"), "idle.example.com/zone=a")
	second := serve("2", stubCSIDriver{id: "second", zone: "a"})
	await("second 7")
	first.Stop()
	second.Stop()
	await("")
	serve("3", stubCSIDriver{id: "third", zone: "b"})
	u.eventually("an event reports the collision", func() bool {
		return strings.Contains(u.kubectl("get", "events", "--all-namespaces", "--field-selector=reason=PluginRegistrationFailed"), "collides")
	})
}
