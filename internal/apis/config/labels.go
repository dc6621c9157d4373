package config

import (
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/validate/content"
	"k8s.io/apimachinery/pkg/util/validation"
)

// checkLabels checks the names and the values of labels.
func (l *errorList) checkLabels(field string, labels map[string]string) {
	for _, key := range slices.Sorted(maps.Keys(labels)) {
		for _, message := range content.IsLabelKey(key) {
			l.check(false, field+"."+key, "the name of the label: %s", message)
		}
		for _, message := range content.IsLabelValue(labels[key]) {
			l.check(false, field+"."+key, "its value: %s", message)
		}
	}
}

func (c *Configuration) checkNamespaces(l *errorList) {
	for _, name := range slices.Sorted(maps.Keys(c.NamespaceLabels)) {
		field := "namespaceLabels." + name
		for _, message := range validation.IsDNS1123Label(name) {
			l.check(false, field, "the name of the namespace: %s", message)
		}
		labels := c.NamespaceLabels[name]
		l.checkLabels(field, labels)
		nameLabel, given := labels[corev1.LabelMetadataName]
		l.check(!given || nameLabel == name, field+"."+corev1.LabelMetadataName,
			"%q is not the name of the namespace; leave the label out", nameLabel)
	}
}
