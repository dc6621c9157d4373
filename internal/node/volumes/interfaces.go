package volumes

import (
	"context"
	"errors"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	statsapi "k8s.io/kubelet/pkg/apis/stats/v1alpha1"

	"nodelet.dev/nodelet/internal/apis/pv"
)

// Claims is the storage of standalone claims. claimstore.Store implements it, and documents the methods.
type Claims interface {
	LookUp(key types.NamespacedName) (c pv.Claim, known bool)
	IsRetainedFor(p *corev1.Pod, key types.NamespacedName) bool
	CheckUnlocked(key types.NamespacedName, writes bool) error
	Dir(key types.NamespacedName) string
	HasDir(key types.NamespacedName) bool
	CreateDir(dir string) (created bool, err error)
	DataID(key types.NamespacedName, path string) (id string, isRestored bool)
}

// CSI publishes the CSI volumes of a cluster's pods. csi.Manager implements it, and documents the methods.
type CSI interface {
	Publish(ctx context.Context, r pv.CSIRequest) (pv.Published, error)
	Unpublish(ctx context.Context, uid types.UID) error
	Pods() []types.UID
	Stats(r pv.CSIRequest) (usage statsapi.FsStats, measured bool)
}

// Events records the events of pods and of the node.
type Events interface {
	Pod(p *corev1.Pod, container, eventType, reason, message string)
	Node(eventType, reason, message string)
}

// noClaims is the default of [Options.Claims].
type noClaims struct{}

func (noClaims) LookUp(key types.NamespacedName) (pv.Claim, bool)     { return pv.Claim{Key: key}, false }
func (noClaims) IsRetainedFor(*corev1.Pod, types.NamespacedName) bool { return false }
func (noClaims) CheckUnlocked(types.NamespacedName, bool) error       { return nil }
func (noClaims) Dir(types.NamespacedName) string                      { return "" }
func (noClaims) HasDir(types.NamespacedName) bool                     { return false }
func (noClaims) CreateDir(string) (bool, error)                       { return false, errors.ErrUnsupported }
func (noClaims) DataID(types.NamespacedName, string) (string, bool)   { return "", false }

// noEvents is the default of [Options.Events].
type noEvents struct{}

func (noEvents) Pod(*corev1.Pod, string, string, string, string) {}
func (noEvents) Node(string, string, string)                     {}
