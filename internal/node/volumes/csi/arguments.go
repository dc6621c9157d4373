package csi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"strconv"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	authenticationv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/utils/ptr"

	"nodelet.dev/nodelet/internal/node/volumes/csi/lifecycle"
)

// keyPrefix starts the keys that Kubernetes adds to a volume's context.
const keyPrefix = "csi.storage.k8s.io/"

var errNotAttached = errors.New("waiting for the volume to be attached to this node")

func attachmentUnknownError(err error) error {
	return fmt.Errorf("waiting for the API server, since the volume may be attached to another node by now: %w", err)
}

// publishContext checks that the volume is attached and returns what the attacher passes to the driver. The Node must
// list the volume first: the controller may detach one that it does not list (INV-35).
func (o *operation) publishContext(ctx context.Context) (map[string]string, error) {
	v := &o.volume
	if !v.Attachable {
		return map[string]string{}, nil
	}
	cluster := o.m.o.Cluster
	a, err := cluster.Attachment(ctx, v.Driver, v.Handle)
	if err == nil && a != nil && a.Status.Attached && a.DeletionTimestamp == nil { // a poll must not update the Node
		if err = cluster.AwaitInUse(ctx, uniqueName(v)); err == nil {
			a, err = cluster.Attachment(ctx, v.Driver, v.Handle)
		}
	}
	switch {
	case errors.Is(err, ErrOffline):
		return nil, attachmentUnknownError(err)
	case err != nil:
		return nil, err
	case a == nil:
		return nil, fmt.Errorf("%w: it has no VolumeAttachment yet", errNotAttached)
	case a.DeletionTimestamp != nil:
		return nil, fmt.Errorf("%w: VolumeAttachment %s is being deleted", errNotAttached, a.Name)
	case a.Status.Attached:
		return a.Status.AttachmentMetadata, nil
	case a.Status.AttachError != nil:
		return nil, fmt.Errorf("%w: VolumeAttachment %s: %s", errNotAttached, a.Name, a.Status.AttachError.Message)
	}
	return nil, fmt.Errorf("%w by VolumeAttachment %s", errNotAttached, a.Name)
}

// secrets returns a copy of the data of a Secret, or an empty map if ref is nil.
func (o *operation) secrets(ctx context.Context, ref *corev1.SecretReference) (map[string]string, error) {
	out := map[string]string{}
	if ref == nil {
		return out, nil
	}
	data, err := o.m.o.Cluster.Secret(ctx, types.NamespacedName{Namespace: ref.Namespace, Name: ref.Name})
	maps.Copy(out, data)
	return out, err
}

// capability describes how the pod accesses the volume. As with the kubelet, the first access mode counts.
func (o *operation) capability() *spec.VolumeCapability {
	s := &o.publication.Spec
	access := corev1.ReadWriteOnce
	if len(s.AccessModes) > 0 {
		access = s.AccessModes[0]
	}
	mode := spec.VolumeCapability_AccessMode_SINGLE_NODE_WRITER
	switch {
	case access == corev1.ReadOnlyMany:
		mode = spec.VolumeCapability_AccessMode_MULTI_NODE_READER_ONLY
	case access == corev1.ReadWriteMany:
		mode = spec.VolumeCapability_AccessMode_MULTI_NODE_MULTI_WRITER
	case o.driver.MultiWriter && access == corev1.ReadWriteOncePod:
		mode = spec.VolumeCapability_AccessMode_SINGLE_NODE_SINGLE_WRITER
	case o.driver.MultiWriter:
		mode = spec.VolumeCapability_AccessMode_SINGLE_NODE_MULTI_WRITER
	}
	c := &spec.VolumeCapability{AccessMode: &spec.VolumeCapability_AccessMode{Mode: mode}}
	if o.volume.Block {
		c.AccessType = &spec.VolumeCapability_Block{Block: &spec.VolumeCapability_BlockVolume{}}
		return c
	}
	mount := &spec.VolumeCapability_MountVolume{FsType: s.CSI.FSType, MountFlags: s.MountOptions}
	if o.driver.MountGroup && s.FSGroup != nil {
		mount.VolumeMountGroup = strconv.FormatInt(*s.FSGroup, 10)
	}
	c.AccessType = &spec.VolumeCapability_Mount{Mount: mount}
	return c
}

// stagingPath is empty if the volume is not staged.
func (o *operation) stagingPath() string {
	if o.volume.Staging.State == lifecycle.Absent {
		return ""
	}
	return o.volume.Staging.Path
}

// pod returns as much of the pod as tokens, events and fsGroup need.
func (o *operation) pod() *corev1.Pod {
	s := &o.publication.Spec
	return &corev1.Pod{
		Namespace: s.Namespace, Name: s.PodName, UID: o.publication.Pod,
		Spec: corev1.PodSpec{
			ServiceAccountName: s.ServiceAccount,
			SecurityContext:    &corev1.PodSecurityContext{FSGroup: s.FSGroup, FSGroupChangePolicy: s.FSGroupChange},
		},
	}
}

func (o *operation) stageRequest(ctx context.Context) (r *spec.NodeStageVolumeRequest, err error) {
	r = &spec.NodeStageVolumeRequest{
		VolumeId: o.volume.Handle, StagingTargetPath: o.volume.Staging.Path,
		VolumeCapability: o.capability(), VolumeContext: o.publication.Spec.CSI.VolumeAttributes,
	}
	if r.PublishContext, err = o.publishContext(ctx); err == nil {
		r.Secrets, err = o.secrets(ctx, o.publication.Spec.CSI.NodeStageSecretRef)
	}
	return r, err
}

func (o *operation) publishRequest(ctx context.Context) (r *spec.NodePublishVolumeRequest, err error) {
	s := &o.publication.Spec
	r = &spec.NodePublishVolumeRequest{
		VolumeId: o.volume.Handle, StagingTargetPath: o.stagingPath(), TargetPath: o.publication.Target.Path,
		VolumeCapability: o.capability(), Readonly: s.ReadOnly, VolumeContext: map[string]string{},
	}
	maps.Copy(r.VolumeContext, s.CSI.VolumeAttributes)
	if ptr.Deref(s.Driver.PodInfoOnMount, false) { // last, so that a pod's attributes cannot name another pod
		maps.Copy(r.VolumeContext, map[string]string{
			keyPrefix + "pod.name": s.PodName, keyPrefix + "pod.namespace": s.Namespace, keyPrefix + "pod.uid": string(o.publication.Pod),
			keyPrefix + "serviceAccount.name": s.ServiceAccount, keyPrefix + "ephemeral": strconv.FormatBool(o.publication.Inline),
		})
	}
	if r.PublishContext, err = o.publishContext(ctx); err != nil {
		return nil, err
	}
	if r.Secrets, err = o.secrets(ctx, s.CSI.NodePublishSecretRef); err != nil || len(s.Driver.TokenRequests) == 0 {
		return r, err
	}
	tokenDest := r.VolumeContext
	if ptr.Deref(s.Driver.ServiceAccountTokenInSecrets, false) {
		tokenDest = r.Secrets
	}
	tokenDest[keyPrefix+"serviceAccount.tokens"], err = o.tokens(ctx)
	return r, err
}

// tokens returns the pod's tokens by audience, as JSON.
func (o *operation) tokens(ctx context.Context) (string, error) {
	tokens := map[string]authenticationv1.TokenRequestStatus{}
	for _, t := range o.publication.Spec.Driver.TokenRequests {
		token, err := o.m.o.Cluster.Token(ctx, o.pod(), t)
		if err != nil {
			return "", err
		}
		tokens[t.Audience] = token
	}
	text, err := json.Marshal(tokens)
	return string(text), err
}
