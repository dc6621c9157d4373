package support

import (
	"reflect"

	corev1 "k8s.io/api/core/v1"
)

// claimTable is the part of the support table about claims.
func claimTable() map[string]Rules {
	const size = "the size is not enforced, and only selects a PersistentVolume"
	return map[string]Rules{
		"PersistentVolumeClaim":      merge(supports("apiVersion", "kind", "metadata", "spec"), ignoresSilently("the node reports it", "status")),
		"PersistentVolumeClaimSpec":  claimRules(),
		"VolumeResourceRequirements": merge(ignoresSilently(size, "requests"), ignores(size, "limits")), // Kubernetes requires requests
	}
}

// claimRules is the support table for the spec of a claim.
func claimRules() Rules {
	return merge(
		supports("accessModes", "resources", "volumeName", "selector", "storageClassName"),
		Rules{
			"volumeMode": {Level: Rejected, Reason: "block volumes", accepts: onlyValues(string(corev1.PersistentVolumeFilesystem))},
		},
		rejects("volume cloning, snapshots and populators", "dataSource", "dataSourceRef"),
		rejects("VolumeAttributesClasses", "volumeAttributesClassName"),
	)
}

// volumeTable says which fields of a PersistentVolume are supported, ignored or rejected.
func volumeTable() map[string]Rules {
	spec := merge(
		supports("capacity", "hostPath", "local", "nfs", "accessModes", "claimRef", "storageClassName", "nodeAffinity"),
		rejects("VolumeAttributesClasses", "volumeAttributesClassName"),
		Rules{
			"mountOptions": {
				Level: Ignored, Reason: "mount the file system with these options on the machine", Warns: true,
				accepts: valueFilter{"those of an nfs volume", func(spec, _ reflect.Value) bool { return !spec.FieldByName("NFS").IsNil() }},
			},
			"volumeMode": {Level: Rejected, Reason: "block volumes", accepts: onlyValues(string(corev1.PersistentVolumeFilesystem))},
			"persistentVolumeReclaimPolicy": {
				Level: Ignored, Reason: "the data of a volume is always retained",
				accepts: onlyValues(string(corev1.PersistentVolumeReclaimRetain)),
			},
		},
	)
	for _, name := range FieldNames(reflect.TypeFor[corev1.PersistentVolumeSource]()) {
		if _, supported := spec[name]; !supported {
			spec[name] = Rule{Level: Rejected, Reason: name + " volumes; mount the storage on the machine and use hostPath or local"}
		}
	}
	return map[string]Rules{
		"PersistentVolume":     merge(supports("apiVersion", "kind", "metadata", "spec"), ignoresSilently("the node reports it", "status")),
		"PersistentVolumeSpec": spec,
		"LocalVolumeSource":    merge(supports("path"), ignores("the path must be a directory; devices are not formatted or mounted", "fsType")),
		"VolumeNodeAffinity":   supports("required"),
		"ObjectReference": merge(supports("namespace", "name"),
			ignoresSilently("a claim is identified by namespace and name", "apiVersion", "kind", "uid", "resourceVersion", "fieldPath")),
	}
}
