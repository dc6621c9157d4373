package apis

import corev1 "k8s.io/api/core/v1"

// DefaultStorageClass is the storage class of claims that name none. A PersistentVolume may name it too.
const DefaultStorageClass = "nodelet.dev/local"

// claimTable is the part of the support table about claims.
func claimTable() map[string]rules {
	const size = "the size is not enforced, and only selects a PersistentVolume"
	return map[string]rules{
		"PersistentVolumeClaim":      merge(supports("apiVersion", "kind", "metadata", "spec"), ignoresSilently("the node reports it", "status")),
		"PersistentVolumeClaimSpec":  claimRules(),
		"VolumeResourceRequirements": merge(ignoresSilently(size, "requests"), ignores(size, "limits")), // Kubernetes requires requests
	}
}

// claimRules is the support table for the spec of a claim.
func claimRules() rules {
	return merge(
		supports("accessModes", "resources", "volumeName", "selector", "storageClassName"),
		rules{
			"volumeMode": {support: fieldRejected, reason: "block volumes", accepts: onlyValues(string(corev1.PersistentVolumeFilesystem))},
		},
		rejects("volume cloning, snapshots and populators", "dataSource", "dataSourceRef"),
		rejects("VolumeAttributesClasses", "volumeAttributesClassName"),
	)
}
