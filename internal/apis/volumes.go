package apis

import (
	"path/filepath"
	"reflect"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"k8s.io/kubernetes/pkg/apis/core"
	corev1api "k8s.io/kubernetes/pkg/apis/core/v1"
	"k8s.io/kubernetes/pkg/apis/core/validation"
)

// validateVolume applies the API server's rules and nodelet's field restrictions to a defaulted PersistentVolume.
func validateVolume(v *corev1.PersistentVolume) field.ErrorList {
	errs := validateAs(v, corev1api.Convert_v1_PersistentVolume_To_core_PersistentVolume, func(v *core.PersistentVolume) field.ErrorList {
		if v.Spec.StorageClassName == DefaultStorageClass {
			v.Spec.StorageClassName = "" // upstream refuses the slash
		}
		return validation.ValidatePersistentVolume(v, validation.ValidationOptionsForPersistentVolume(v, nil))
	})
	absolute := func(volumeType, path string) {
		if path != "" && !filepath.IsAbs(path) {
			errs = append(errs, field.Invalid(field.NewPath("spec", volumeType, "path"), path, "must be an absolute path"))
		}
	}
	if v.Spec.HostPath != nil {
		absolute("hostPath", v.Spec.HostPath.Path)
	}
	if v.Spec.Local != nil {
		absolute("local", v.Spec.Local.Path)
	}
	return append(errs, unsupported(reflect.ValueOf(v))...)
}

// volumeTable says which fields of a PersistentVolume are supported, ignored or rejected.
func volumeTable() map[string]rules {
	spec := merge(
		supports("capacity", "hostPath", "local", "nfs", "accessModes", "claimRef", "storageClassName", "nodeAffinity"),
		rejects("VolumeAttributesClasses", "volumeAttributesClassName"),
		rules{
			"mountOptions": {
				support: fieldIgnored, reason: "mount the file system with these options on the machine", warns: true,
				accepts: valueFilter{"those of an nfs volume", func(spec, _ reflect.Value) bool { return !spec.FieldByName("NFS").IsNil() }},
			},
			"volumeMode": {support: fieldRejected, reason: "block volumes", accepts: onlyValues(string(corev1.PersistentVolumeFilesystem))},
			"persistentVolumeReclaimPolicy": {
				support: fieldIgnored, reason: "the data of a volume is always retained",
				accepts: onlyValues(string(corev1.PersistentVolumeReclaimRetain)),
			},
		},
	)
	for _, name := range jsonNames(reflect.TypeFor[corev1.PersistentVolumeSource]()) {
		if _, supported := spec[name]; !supported {
			spec[name] = rule{support: fieldRejected, reason: name + " volumes; mount the storage on the machine and use hostPath or local"}
		}
	}
	return map[string]rules{
		"PersistentVolume":     merge(supports("apiVersion", "kind", "metadata", "spec"), ignoresSilently("the node reports it", "status")),
		"PersistentVolumeSpec": spec,
		"LocalVolumeSource":    merge(supports("path"), ignores("the path must be a directory; devices are not formatted or mounted", "fsType")),
		"VolumeNodeAffinity":   supports("required"),
		"ObjectReference": merge(supports("namespace", "name"),
			ignoresSilently("a claim is identified by namespace and name", "apiVersion", "kind", "uid", "resourceVersion", "fieldPath")),
	}
}
