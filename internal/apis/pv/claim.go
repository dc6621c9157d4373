package pv

import "k8s.io/apimachinery/pkg/types"

// Claim is a PersistentVolumeClaim that is declared in a manifest, has storage, or both.
type Claim struct {
	Binding
	Key      types.NamespacedName
	Declared bool
	// Path is the location of the data, empty while the claim is pending.
	Path string
}

// Binding is the storage of one claim. The zero value means a dynamically provisioned directory.
type Binding struct {
	Volume Volume
	// Pending, if set, is the reason why the claim has no storage yet.
	Pending string
	// Warning describes how the binding differs from what the manifests request.
	Warning string
}
