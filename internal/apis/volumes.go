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

// validateVolume applies the API server's rules and the support table to a defaulted PersistentVolume.
func validateVolume(v *corev1.PersistentVolume) field.ErrorList {
	errs := judge(v, corev1api.Convert_v1_PersistentVolume_To_core_PersistentVolume, func(v *core.PersistentVolume) field.ErrorList {
		if v.Spec.StorageClassName == ClaimClass {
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

// volumeTable is the part of the support table about PersistentVolumes.
func volumeTable() map[string]rules {
	spec := merge(
		honours("capacity", "hostPath", "local", "nfs", "accessModes", "claimRef", "storageClassName", "nodeAffinity"),
		refuses("classes of attributes", "volumeAttributesClassName"),
		rules{
			"mountOptions": {
				support: pointless, reason: "mount the file system with these options on the machine", warns: always,
				accepts: acceptance{"those of an nfs volume", func(spec, _ reflect.Value) bool { return !spec.FieldByName("NFS").IsNil() }},
			},
			"volumeMode": {support: refused, reason: "block volumes", accepts: only(string(corev1.PersistentVolumeFilesystem))},
			"persistentVolumeReclaimPolicy": {
				support: pointless, reason: "the data of a volume is always retained", accepts: only(string(corev1.PersistentVolumeReclaimRetain)),
			},
		},
	)
	for _, name := range jsonNames(reflect.TypeFor[corev1.PersistentVolumeSource]()) {
		if _, supported := spec[name]; !supported {
			spec[name] = rule{support: refused, reason: name + " volumes; mount the storage on the machine and use hostPath or local"}
		}
	}
	return map[string]rules{
		"PersistentVolume":     merge(honours("apiVersion", "kind", "metadata", "spec"), quiet("the node reports it", "status")),
		"PersistentVolumeSpec": spec,
		"LocalVolumeSource":    merge(honours("path"), ignores("the path must be a directory; devices are not formatted or mounted", "fsType")),
		"VolumeNodeAffinity":   honours("required"),
		"ObjectReference": merge(honours("namespace", "name"),
			quiet("a claim is identified by namespace and name", "apiVersion", "kind", "uid", "resourceVersion", "fieldPath")),
	}
}
