package claims

import "k8s.io/apimachinery/pkg/types"

// Directory is the dynamically provisioned directory of a claim. It need not exist yet.
type Directory struct {
	Path string
	// IsEmpty means that the directory certainly has no files.
	IsEmpty bool
}

// Directories has the claims that use a directory of their own. It lacks the claims that have a PersistentVolume, or wait for one.
type Directories map[types.NamespacedName]Directory
