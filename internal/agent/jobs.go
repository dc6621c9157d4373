package agent

import (
	"context"
	"errors"
	"os"
	"path/filepath"

	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/agent/executor"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/podmanager"
	"nodelet.dev/nodelet/internal/store"
)

// ForgetJob implements server.Storage.
func (a api) ForgetJob(ctx context.Context, name types.NamespacedName) (agentapi.ForgottenJob, error) {
	key := apps.Key{Kind: "Job", NamespacedName: name}
	var out agentapi.ForgottenJob
	err := a.loop.Do(ctx, func(m *podmanager.Manager) (podmanager.Event, error) {
		if out.Declared = m.Workload(key) != nil; out.Declared { // deleting its result now would rerun the Job
			return nil, nil
		}
		out.Forgotten = m.HasWorkloadState(key)
		return podmanager.ForgetJob{Key: key}, a.Store.SaveEntries(executor.WorkloadCollection, nil, []string{key.String()})
	})
	if err != nil {
		return agentapi.ForgottenJob{}, err
	}
	return out, nil
}

// ForgetStoredJob drops the result of a Job from the state of an agent that is not running.
func ForgetStoredJob(rootDir string, name types.NamespacedName) (forgotten bool, err error) {
	path, key := filepath.Join(rootDir, stateFile), apps.Key{Kind: "Job", NamespacedName: name}.String()
	if _, err := os.Stat(path); err != nil { // Open would create it
		return false, err
	}
	db, err := store.Open(path)
	if err != nil {
		return false, err
	}
	states, err := db.LoadEntries(executor.WorkloadCollection)
	if _, forgotten = states[key]; forgotten {
		err = db.SaveEntries(executor.WorkloadCollection, nil, []string{key})
	}
	return forgotten, errors.Join(err, db.Close())
}
