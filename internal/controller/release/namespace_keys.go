package release

import (
	"regexp"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
)

// A source gives each file's copy of a Namespace a key, which is a hash of the file's path. Up to nodelet 0.6.0, that key was part of
// the Namespace's name in the history, and of its digest.
var keyedNamespace = regexp.MustCompile(`^([0-9a-f]{16})/(namespace/.*)$`)

func withoutKey(name string) string { return keyedNamespace.ReplaceAllString(name, "$2") }

// withoutNamespaceKeys converts stored digests, so that an unchanged Namespace of a manifest is no new release.
func withoutNamespaceKeys(stored map[string]string, manifest []objects.Object) map[string]string {
	digests := map[string]string{}
	for name, digest := range stored {
		if match := keyedNamespace.FindStringSubmatch(name); match != nil {
			for _, n := range objects.OfType[*corev1.Namespace](manifest) {
				if digestIn(match[1], n) == digest {
					digest = digestOf(n)
				}
			}
		}
		digests[withoutKey(name)] = digest
	}
	return digests
}

// withPlainNamespaces returns a copy of a history without keys. A Namespace that only got another key is not listed as removed.
func withPlainNamespaces(releases []apps.Release) []apps.Release {
	releases = slices.Clone(releases)
	for i := range releases {
		r := &releases[i]
		for _, names := range []*[]string{&r.Added, &r.Changed, &r.Removed} {
			*names = slices.Clone(*names)
			for j, name := range *names {
				(*names)[j] = withoutKey(name)
			}
		}
		r.Removed = slices.DeleteFunc(r.Removed, func(name string) bool { return slices.Contains(r.Added, name) })
	}
	return releases
}
