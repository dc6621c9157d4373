// Package csi is the node side of the Container Storage Interface: it stages and publishes the volumes of a cluster's pods.
//
// # Directories
//
// Volumes have the kubelet's paths below the root directory, and its vol_data.json files:
//
//	plugins/kubernetes.io/csi/DRIVER/HASH/globalmount   a staged volume
//	pods/UID/volumes/kubernetes.io~csi/NAME/mount       a published volume
//	plugins/kubernetes.io/csi/volumeDevices             staged and published block volumes
//	pods/UID/volumeDevices/kubernetes.io~csi/NAME       a link to a published block volume
//	csi-volumes                                         one record per volume, readable only by root
//
// A volume is recorded before each call that changes its mount, so that a call that failed can be repeated or undone. A first
// NodeStageVolume or NodePublishVolume needs no undoing if it ends with a final error and leaves nothing at its path. A record
// holds the volume's attributes and mount options, but no Secret data or token, and has at most 16 MiB.
//
// # Timing
//
//   - A call for statistics may take 30 seconds, and a request to the API server 10.
//   - An event reports a wait for a driver or an attachment after 15 seconds; the call continues.
//   - Statistics, republishing and the check for an expansion happen once a minute.
//   - A failed unstage is retried after 1 second, doubling up to 1 minute.
//   - A token is reused for four fifths of its lifetime, at most 24 hours, and until it expires if the API server cannot
//     replace it.
package csi

import (
	"context"
	"errors"

	authenticationv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/types"
)

// Cluster is the API server. Each method has a timeout. Errors name the object, and wrap ErrOffline if the server does not answer.
type Cluster interface {
	// Claim returns a bound claim and its volume.
	Claim(ctx context.Context, key types.NamespacedName) (*corev1.PersistentVolumeClaim, *corev1.PersistentVolume, error)
	// Driver returns the CSIDriver object, or nil if there is none.
	Driver(ctx context.Context, name string) (*storagev1.CSIDriver, error)
	// Attachment returns the VolumeAttachment of a volume to this node, or nil if there is none.
	Attachment(ctx context.Context, driver, handle string) (*storagev1.VolumeAttachment, error)
	// Secret returns the data of a Secret.
	Secret(ctx context.Context, key types.NamespacedName) (map[string]string, error)
	// Token returns a service account token that is bound to the pod.
	Token(ctx context.Context, p *corev1.Pod, request storagev1.TokenRequest) (authenticationv1.TokenRequestStatus, error)
	// AwaitInUse returns once the Node's status.volumesInUse lists the volume, which Manager.InUse already does.
	AwaitInUse(ctx context.Context, name corev1.UniqueVolumeName) error
	// RecordExpansion writes the progress of a node expansion to the claim's status. size is read only when it is done.
	RecordExpansion(ctx context.Context, claim *corev1.PersistentVolumeClaim, step Expansion, size resource.Quantity, failure error) error
}

// ErrOffline means that the API server did not answer.
var ErrOffline = errors.New("the API server is not reachable")

// Expansion is a step of a node expansion.
type Expansion int

// The steps of a node expansion.
const (
	ExpansionStarted Expansion = iota
	ExpansionDone
	ExpansionFailed     // it is retried
	ExpansionInfeasible // the driver refused the size
)

// DriverInfo is a driver that answered NodeGetInfo.
type DriverInfo struct {
	Name, NodeID string
	MaxVolumes   int64 // zero means no limit
	Topology     map[string]string
}
