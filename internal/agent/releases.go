package agent

import (
	"context"
	"fmt"
	"slices"

	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/controller"
	"nodelet.dev/nodelet/internal/controller/release"
	"nodelet.dev/nodelet/internal/controller/workload"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/store"
)

// storedApplications has the releases of each application, by origin.
const storedApplications store.Collection[release.Application] = "Application"

// storedUnowned names the objects in force that belong to no release.
const storedUnowned store.Value[[]release.Unowned] = "unownedObjects"

// loadUnowned moves the unowned objects out of lastGood, which has the stored objects by source and origin.
func loadUnowned(db *store.Store, lastGood map[string]map[string][]objects.Object) []release.Unowned {
	records, err := storedUnowned.Load(db)
	if err != nil {
		klog.ErrorS(err, "Cannot load the kept objects of deleted applications")
	}
	return release.SeparateUnowned(records, lastGood)
}

// loadReleases sets up the release stage.
func (l *syncLoop) loadReleases(lastGood map[string]map[string][]objects.Object, unowned []release.Unowned) {
	applications, err := storedApplications.Load(l.store)
	if err != nil {
		klog.ErrorS(err, "Cannot load the history of releases")
	}
	for origin, app := range applications {
		l.view.SetReleases(origin, app.Releases)
	}
	l.releases = release.NewStage(l.controllers, applications, lastGood)
	l.releases.LoadUnowned(unowned)
	l.view.SetRemovedOrigins(l.releases.RemovedOrigins())
}

// handleConfig applies the set of a source. That of a local one first passes the release stage.
func (l *syncLoop) handleConfig(set objects.Set) {
	if set.Source == pod.ClusterSource {
		l.applySet(set)
		return
	}
	l.recordOutcomes()
	l.resumeReleases() // hooks that have just succeeded still count for the release that this set replaces
	l.applyReleases(l.releases.Accept(set, l.Now().Wall)...)
	l.resumeReleases()
	l.view.SetDelivery(&set)
}

func (l *syncLoop) handleTagsChecked(e controller.TagsChecked) {
	origin, builds := l.controllers.NewBuilds(e)
	l.releaseBuilds(origin, builds, func(hooksFollow bool) { e.HooksFollow = hooksFollow; l.Handle(e) })
}

// releaseBuilds makes new builds a release, and calls tell to pass them to their workload. The workload and its hooks must learn of
// the release in one plan: the workload has to wait, and the hooks have to get the builds.
func (l *syncLoop) releaseBuilds(origin string, builds map[string]string, tell func(hooksFollow bool)) {
	l.recordOutcomes()
	l.resumeReleases() // otherwise an install that has just succeeded would absorb the builds, and run no hook
	withHooks := l.releases.AcceptBuilds(origin, builds, l.Now().Wall)
	tell(len(withHooks) > 0)
	l.applyReleases(withHooks...)
	l.resumeReleases()
}

// movedTags names the present build of each tag that differs from the build that a workload keeps. While an earlier restart waits for
// its hooks, a tag that is back at the kept build has moved too.
func (a api) movedTags(ctx context.Context, key apps.Key) (map[string]string, error) {
	workloads, builds := a.Snapshot().Workloads, map[string]string{}
	if i := slices.IndexFunc(workloads, func(w workload.Progress) bool { return w.Key == key }); i >= 0 {
		for tag, kept := range workloads[i].State.Kept.Builds {
			if id, err := a.client.ImageRef(ctx, tag); err != nil {
				return nil, err
			} else if id != "" && (id != kept.ImageID || workloads[i].State.Kept.Rebuilt) {
				builds[tag] = fmt.Sprintf("%s (%.19s)", tag, id)
			}
		}
	}
	return builds, nil
}

// resumeReleases applies the changes that no longer wait for hooks.
func (l *syncLoop) resumeReleases() {
	l.applyReleases(l.releases.Resume()...)
}

func (l *syncLoop) recordOutcomes() {
	if outcomes, known := l.view.Outcomes(); known {
		l.releases.Observe(outcomes)
	}
}

// applyReleases stores the changed applications, and then applies some sets. The save of a hook's run thus includes its release.
func (l *syncLoop) applyReleases(sets ...objects.Set) {
	db, kind := l.store.Async(), string(storedApplications)
	for origin, count := range l.releases.TakeExcessHooks() {
		klog.InfoS("Deleting Helm hooks that the manifest no longer has, because too many are kept", "origin", origin, "count", count)
	}
	unsaved := l.releases.TakeUnsaved()
	if len(unsaved) > 0 {
		l.view.SetRemovedOrigins(l.releases.RemovedOrigins())
	}
	for origin, app := range unsaved {
		var err error
		if app == nil {
			l.view.SetReleases(origin, nil)
			err = db.SaveEntries(kind, nil, []string{origin})
		} else {
			l.view.SetReleases(origin, app.Releases)
			err = db.PutEntry(kind, origin, app)
		}
		if err != nil {
			klog.ErrorS(err, "Cannot store the history of releases", "origin", origin)
		}
	}
	unowned, unownedChanged := l.releases.TakeUnowned()
	if unownedChanged {
		if err := storedUnowned.Save(db, unowned); err != nil {
			klog.ErrorS(err, "Cannot store the kept objects of deleted applications")
		}
	}
	if len(sets)+len(unsaved) > 0 || unownedChanged {
		l.updateKeptFile()
	}
	for _, set := range sets {
		l.applySet(set)
	}
}

// updateKeptFile must not be called before the controllers have recovered their state, or the file would lose its Jobs.
func (l *syncLoop) updateKeptFile() {
	l.keptFile.update(l.releases.Backup(l.controllers.SucceededJobs()))
}

// recordSucceededJobs updates the kept file if a Job has succeeded, has begun another run or has been forgotten.
func (l *syncLoop) recordSucceededJobs() {
	if l.controllers.TakeSucceededChanged() {
		l.updateKeptFile()
	}
}

// survivingSecrets returns the Secrets that have survived their applications, for callers outside the sync loop.
func (l *syncLoop) survivingSecrets(ctx context.Context) ([]objects.Ref, error) {
	secrets := make(chan []objects.Ref, 1)
	if err := l.call(ctx, func() error { secrets <- l.releases.SurvivingSecrets(); return nil }); err != nil {
		return nil, err
	}
	return <-secrets, nil
}

// Releases implements server.Workloads.
func (a api) Releases(ctx context.Context) (agentapi.HistoryList, error) {
	a.syncSources(ctx) // for a manifest that was just written; the earlier releases do not depend on it
	list := make(chan agentapi.HistoryList, 1)
	err := a.loop.call(ctx, func() error {
		a.loop.recordOutcomes()
		a.loop.applyReleases()
		list <- agentapi.HistoryList{Items: a.loop.releases.Histories()}
		return nil
	})
	if err != nil {
		return agentapi.HistoryList{}, err
	}
	histories := <-list
	a.DescribeLatestFailures(histories.Items)
	return histories, nil
}
