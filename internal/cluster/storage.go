package cluster

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync/atomic"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/kubeclient"
	"nodelet.dev/nodelet/internal/node/volumes/csi"
)

// Storage implements csi.Cluster with the requests that the Node authorizer allows. It is safe for concurrent use.
type Storage struct {
	// Flush requests an update of the Node's status; see registration.Options.
	Flush chan chan<- error

	name      string
	node      atomic.Pointer[corev1.Node]
	connected chan struct{} // closed once client is set
	client    *kubeclient.Client
	tokens    tokenCache
}

// NewStorage returns the Storage of a node, which is offline until Connect.
func NewStorage(name string) *Storage {
	return &Storage{
		Flush: make(chan chan<- error), name: name, connected: make(chan struct{}), tokens: tokenCache{tokens: map[tokenKey]cachedToken{}},
	}
}

// Connect sets the client. It is called once.
func (s *Storage) Connect(client *kubeclient.Client) {
	s.client = client
	close(s.connected)
}

// SetNode caches the Node. It is called after each status update, before pending Flush requests complete.
func (s *Storage) SetNode(node *corev1.Node) { s.node.Store(node) }

// Node returns the argument of the last SetNode, or nil.
func (s *Storage) Node() *corev1.Node { return s.node.Load() }

// call runs requests with a timeout, and wraps connectivity errors in csi.ErrOffline.
func (s *Storage) call(ctx context.Context, requests func(context.Context) error) (err error) {
	callCtx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	select {
	case <-s.connected:
		err = requests(callCtx)
	case <-callCtx.Done():
		err = fmt.Errorf("the node has no credentials yet: %w", callCtx.Err())
	}
	if err != nil && ctx.Err() == nil && unreachable(err) {
		return fmt.Errorf("%w: %w", csi.ErrOffline, err)
	}
	return err
}

// unreachable reports whether err indicates an API server outage. That includes 401, because credentials expire during
// a long power-off.
func unreachable(err error) bool {
	if status, isStatus := errors.AsType[*apierrors.StatusError](err); isStatus {
		code := status.ErrStatus.Code
		return code >= http.StatusInternalServerError || code == http.StatusUnauthorized || code == http.StatusTooManyRequests
	}
	_, unbound := errors.AsType[unboundError](err)
	return !unbound
}

// Claim implements csi.Cluster.
func (s *Storage) Claim(
	ctx context.Context, key types.NamespacedName,
) (claim *corev1.PersistentVolumeClaim, volume *corev1.PersistentVolume, err error) {
	err = s.call(ctx, func(ctx context.Context) (err error) {
		claim, volume, err = readClaim(ctx, s.client, key)
		return err
	})
	return claim, volume, err
}

// Driver implements csi.Cluster.
func (s *Storage) Driver(ctx context.Context, name string) (*storagev1.CSIDriver, error) {
	driver := &storagev1.CSIDriver{}
	switch err := s.call(ctx, func(ctx context.Context) error {
		return s.client.Storage.Get().Resource("csidrivers").Name(name).Do(ctx).Into(driver)
	}); {
	case apierrors.IsNotFound(err):
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("cannot read CSIDriver %s: %w", name, err)
	}
	return driver, nil
}

// Attachment implements csi.Cluster. A node may neither list nor watch attachments, so it derives the name.
func (s *Storage) Attachment(ctx context.Context, driver, handle string) (*storagev1.VolumeAttachment, error) {
	name, attachment := csi.AttachmentName(driver, handle, s.name), &storagev1.VolumeAttachment{}
	switch err := s.call(ctx, func(ctx context.Context) error {
		return s.client.Storage.Get().Resource("volumeattachments").Name(name).Do(ctx).Into(attachment)
	}); {
	case apierrors.IsNotFound(err), apierrors.IsForbidden(err): // the Node authorizer forbids one that does not exist
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("cannot read VolumeAttachment %s: %w", name, err)
	}
	return attachment, nil
}

// Secret implements csi.Cluster.
func (s *Storage) Secret(ctx context.Context, key types.NamespacedName) (map[string]string, error) {
	var secret corev1.Secret
	if err := s.call(ctx, func(ctx context.Context) error {
		return s.client.Core.Get().Namespace(key.Namespace).Resource("secrets").Name(key.Name).Do(ctx).Into(&secret)
	}); err != nil {
		return nil, fmt.Errorf("cannot read Secret %s: %w", key, err)
	}
	data := make(map[string]string, len(secret.Data))
	for name, value := range secret.Data {
		data[name] = string(value)
	}
	return data, nil
}

// AwaitInUse implements csi.Cluster. It waits for an update that starts after the call: the Node may list the volume
// only because an update that removes it is still in flight.
func (s *Storage) AwaitInUse(ctx context.Context, name corev1.UniqueVolumeName) error {
	err := s.call(ctx, func(ctx context.Context) error {
		result := make(chan error, 1)
		for flush := s.Flush; ; flush = nil {
			select {
			case flush <- result:
			case err := <-result:
				return err
			case <-ctx.Done():
				return ctx.Err()
			}
		}
	})
	if node := s.Node(); err == nil && (node == nil || !slices.Contains(node.Status.VolumesInUse, name)) {
		err = errors.New("the update did not list it")
	}
	if err != nil {
		return fmt.Errorf("cannot add %s to status.volumesInUse of Node %s: %w", name, s.name, err)
	}
	return nil
}
