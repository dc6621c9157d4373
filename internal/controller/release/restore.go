package release

import (
	"maps"
	"slices"

	batchv1 "k8s.io/api/batch/v1"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
)

// A nightly backup has the manifests and the claims, but not the state file. So the agent also saves the objects that the manifests
// cannot bring back. After a restore, those objects are unowned until their manifest arrives. That manifest is a first install,
// except that the restored objects count as installed, and so keep their versions. The agent saves which Jobs have
// succeeded too, because that install would run them again.

// Backup returns what a backup needs besides the manifests. succeeded has all Jobs whose last run has succeeded.
func (s *Stage) Backup(succeeded map[objects.Ref]objects.SucceededJob) (b objects.Backup) {
	installed := s.installed()
	for _, o := range installed {
		if s.needsBackup(o) {
			b.Installed = append(b.Installed, asDeclared(o))
		}
	}
	b.Installed = append(b.Installed, s.unownedInForce(func(u Unowned) bool { return u.IsRestored })...)
	slices.SortFunc(b.Installed, objects.Compare)
	b.Uninstalled, b.Jobs = s.survivors(), s.jobsForBackup(installed, succeeded)
	return b
}

// jobsForBackup returns the Jobs that must not run when their manifests are installed on restored data. A hook that also runs at
// upgrades does not count: it is safe to repeat, and the restored machine may get a newer release, which needs it.
func (s *Stage) jobsForBackup(installed []objects.Object, succeeded map[objects.Ref]objects.SucceededJob) []objects.SucceededJob {
	jobs := map[objects.Ref]objects.SucceededJob{}
	for ref, run := range succeeded {
		if run.IsRestored { // its manifest may yet arrive
			jobs[ref] = run
		}
	}

	// An install hook that is not in force never runs here, but a first install would run it. An upgrade has added or renamed such a
	// hook, or has replaced it by an upgrade hook of the same name.
	for _, app := range s.apps {
		for _, hook := range app.InstallTasks {
			if !app.isRemoved() && !app.isDeletedRef(hook) {
				ref := objects.Ref{Kind: "Job", NamespacedName: hook.NamespacedName}
				jobs[ref] = objects.SucceededJob{Ref: ref}
			}
		}
	}
	for _, job := range objects.OfType[*batchv1.Job](installed) {
		ref, app := objects.RefOf(job), s.apps[pod.Origin(job)]
		if apis.RunsAtUpgrades(ref.Kind, job.Annotations) || apps.IsSkippedHook(job) {
			continue
		}
		delete(jobs, ref)
		if run, hasSucceeded := succeeded[ref]; hasSucceeded && (app == nil || !app.isDeleted(asDeclared(job))) {
			jobs[ref] = run
		}
	}
	return slices.SortedFunc(maps.Values(jobs), func(a, b objects.SucceededJob) int {
		return pod.CompareKeys(a.NamespacedName, b.NamespacedName)
	})
}

// needsBackup reports whether an installed object is kept or is an install hook. A hook counts even while its manifest has the same
// version, because the restored machine may get a newer manifest. Jobs and Pods do not count; see jobsForBackup.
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
