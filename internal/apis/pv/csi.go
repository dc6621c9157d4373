package pv

import corev1 "k8s.io/api/core/v1"

// CSIRequest names a CSI volume of a pod.
type CSIRequest struct {
	Pod *corev1.Pod
	// Name is the name of the claim or, if Inline is set, of the pod's volume.
	Name     string
	Inline   *corev1.CSIVolumeSource
	ReadOnly bool
}

// Published is a volume that containers may use.
type Published struct {
	Name  string // of the PersistentVolume or the inline volume
	Path  string
	Block bool // Path is a link to a device
}

// CSIPodDir is the directory of CSI volumes below a pod's volumes directory.
const CSIPodDir = "kubernetes.io~csi"
