package release

import (
	"slices"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
)

// A nightly backup has the manifests and the claims, but not the state file. So the agent also saves the objects that the manifests
// cannot bring back. After a restore, those objects are unowned until their manifest arrives. That manifest is a first install,
// except that the restored objects count as installed, and so keep their versions.

// Backup returns the objects in force that a backup needs besides the manifests.
func (s *Stage) Backup() (b objects.Backup) {
	for _, o := range s.installed() {
		if s.needsBackup(o) {
			b.Installed = append(b.Installed, o)
		}
	}
	b.Installed = append(b.Installed, s.unownedInForce(func(u Unowned) bool { return u.IsRestored })...)
	slices.SortFunc(b.Installed, objects.Compare)
	b.Uninstalled = s.survivors()
	return b
}

// needsBackup reports whether an installed object is kept or is an install hook. A hook counts even while its manifest has the same
// version, because the restored machine may get a newer manifest. Jobs and Pods do not count: those of old releases would run again.
func (s *Stage) needsBackup(o objects.Object) bool {
	if !apis.SurvivesUpgrade(apis.KindOf(o), o.GetAnnotations()) || apis.IsTask(apis.KindOf(o)) {
		return false
	}
	app := s.apps[pod.Origin(o)]
	return app != nil && !app.isDeleted(o) && (apis.IsInstallHook(o.GetAnnotations()) || slices.Contains(app.Kept, declaredRef(o)))
}

// Restored returns the records for the objects of a backup.
func Restored(b objects.Backup) (list []Unowned) {
	for i, o := range b.All() {
		list = append(list, Unowned{Ref: objects.RefOf(o), Object: o, IsRestored: i < len(b.Installed)})
	}
	return list
}

// restoredFor returns the restored objects that belong to a manifest. Its file may have got another name since the backup. From
// another source, a manifest gets only the objects that it declares, because that source may yet deliver the manifest of the others.
//
// An install hook that has survived its application counts as restored if the manifest declares that hook again. A chart generates
// another key for each install, and the data of the claim needs the first key.
func (s *Stage) restoredFor(d *delivery, origin string) []objects.Object {
	isRestoredHere := func(u Unowned) bool { return u.IsRestored && u.source() == d.set.Source }
	origins := []string{origin}
	for _, o := range d.manifests[origin] {
		if u := s.unowned[objects.RefOf(o)]; isRestoredHere(u) && identifiesApplication(o) && !d.hasManifest(pod.Origin(u.Object)) {
			origins = append(origins, pod.Origin(u.Object))
		}
	}
	return s.unownedInForce(func(u Unowned) bool {
		i := indexOf(d.manifests[origin], u.Object)
		switch {
		case u.IsRestored:
			return i >= 0 || slices.Contains(origins, pod.Origin(u.Object))
		case i >= 0:
			return objects.ReinstallKeeps(u.Object, d.manifests[origin][i])
		default: // only a declared value may replace a survivor, and not a value that the application merely keeps
			return indexOf(d.installed[origin], u.Object) >= 0
		}
	})
}
