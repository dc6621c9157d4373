package agent

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"time"

	"nodelet.dev/nodelet/internal/agent/executor"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/controller"
	"nodelet.dev/nodelet/internal/controller/release"
	"nodelet.dev/nodelet/internal/podmanager"
	"nodelet.dev/nodelet/internal/source/checkpoint"
	"nodelet.dev/nodelet/internal/store"
)

// ForgetWorkload implements server.Storage.
func (a api) ForgetWorkload(ctx context.Context, key apps.Key) (agentapi.ForgottenWorkload, error) {
	var out agentapi.ForgottenWorkload
	err := a.loop.Do(ctx, func(m *podmanager.Manager) (podmanager.Event, error) {
		if out.Declared = m.Workload(key) != nil; out.Declared { // that would rerun a Job, or lose a good revision
			return nil, nil
		}
		out.Forgotten = a.loop.controllers.HasWorkloadState(key)
		return controller.ForgetWorkload{Key: key}, a.Store.SaveEntries(executor.WorkloadCollection, nil, []string{key.String()})
	})
	if err != nil {
		return agentapi.ForgottenWorkload{}, err
	}
	if out.Forgotten {
		a.loop.keptFile.flush(ctx)
	}
	return out, nil
}

// ForgetStoredWorkload drops a workload from the state of an agent that is not running.
func ForgetStoredWorkload(rootDir string, owner apps.Key) (forgotten bool, err error) {
	key := owner.String()
	db, err := openExistingState(rootDir)
	if err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	states, err := db.LoadEntries(executor.WorkloadCollection)
	if _, forgotten = states[key]; !forgotten {
		return false, err
	}
	if err := db.SaveEntries(executor.WorkloadCollection, nil, []string{key}); err != nil || owner.Kind != "Job" {
		return true, err
	}
	stage, err := storedStage(db)
	if err != nil {
		return true, err
	}
	return true, updateStoredKeptFile(rootDir, db, stage)
}

// DeleteKept implements server.Storage.
func (a api) DeleteKept(ctx context.Context, r agentapi.DeleteKeptRequest) (agentapi.DeletedKept, error) {
	a.syncSources(ctx) // if that fails, the deletions take effect when the agent reads the file
	response := make(chan agentapi.DeletedKept, 1)
	err := a.loop.call(ctx, func() error {
		stage := a.loop.releases
		response <- agentapi.DeletedKept{Kept: stage.Keeps(r.Deletions), Survivors: stage.Survivors(r.Deletions)}
		if !r.DryRun {
			a.loop.applyReleases(stage.Delete(r.Deletions, a.loop.Now().Wall)...)
			a.loop.resumeReleases()
		}
		return nil
	})
	if err != nil {
		return agentapi.DeletedKept{}, err
	}
	if !r.DryRun {
		a.loop.keptFile.flush(ctx)
	}
	return <-response, nil
}

// DeleteStoredKept records deletions in the state of an agent that is not running.
func DeleteStoredKept(rootDir string, r agentapi.DeleteKeptRequest) (out agentapi.DeletedKept, err error) {
	db, err := openExistingState(rootDir)
	if err != nil {
		return out, err
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	stage, err := storedStage(db)
	out = agentapi.DeletedKept{Kept: stage.Keeps(r.Deletions), Survivors: stage.Survivors(r.Deletions)}
	if r.DryRun {
		return out, err
	}
	stage.Delete(r.Deletions, time.Time{})
	if list, changed := stage.TakeUnowned(); changed {
		err = errors.Join(err, storedUnowned.Save(db, list))
	}
	for origin, app := range stage.TakeUnsaved() {
		err = errors.Join(err, db.PutEntry(string(storedApplications), origin, app))
	}
	if err != nil {
		return out, err
	}
	return out, updateStoredKeptFile(rootDir, db, stage)
}

// storedStage returns the release stage of an agent that is not running. With an error, it has the readable part of the state.
func storedStage(db *store.Store) (*release.Stage, error) {
	stored := storedObjects(db)
	applications, err := storedApplications.Load(db)
	unowned, unownedErr := storedUnowned.Load(db)
	unowned = release.SeparateUnowned(unowned, stored)
	stage := release.NewStage(nil, applications, stored) // it needs no workloads until a source delivers
	stage.LoadUnowned(unowned)
	return stage, errors.Join(err, unownedErr)
}

// storedObjects returns the objects in the state file by source and origin, for code that runs before or without the sync loop.
func storedObjects(db *store.Store) map[string]map[string][]objects.Object {
	pods, _ := db.All() // it returns the readable pods, and the agent reports the others
	return checkpoint.Open(db, objects.NewCache()).LastGood(pods)
}

func openExistingState(rootDir string) (*store.Store, error) {
	path := filepath.Join(rootDir, stateFile)
	if _, err := os.Stat(path); err != nil { // Open would create it
		return nil, err
	}
	return store.Open(path)
}
