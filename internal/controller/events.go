package controller

import (
	"errors"
	"slices"

	apiequality "k8s.io/apimachinery/pkg/api/equality"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/podmanager"
)

// event is an input that only the controllers understand.
type event interface {
	podmanager.Event
	handle(m *Manager)
}

// The events of the controllers. The events for CronJobs are in run_cronjob.go, the event for followed tags is in
// followed_tags.go, and FailureLogRead is in revisions.go.
type (
	// StateRecovered is the state that the previous agent stored.
	StateRecovered struct {
		podmanager.StateRecovered
		SidecarSets SavedSidecarSets
		// Workloads holds the encoded workload states by Key.String.
		Workloads map[string][]byte
	}
	// RestartWorkload restarts the pods of a workload, following its update strategy.
	RestartWorkload struct {
		podmanager.ControllerEvent
		Key apps.Key
		// Token identifies the request.
		Token string
		// Rebuilt becomes [workload.Kept.Rebuilt]. HooksFollow is as in [TagsChecked].
		Rebuilt, HooksFollow bool
	}
	// RestartSidecarSet rolls out a restart that CheckSidecarSetRestart allowed. Token identifies the request.
	RestartSidecarSet struct {
		podmanager.ControllerEvent
		Name, Token string
	}
	// ForgetWorkload drops the state of a workload that no source declares. If the workload is applied again, it starts as a new
	// workload.
	ForgetWorkload struct {
		podmanager.ControllerEvent
		Key apps.Key
	}
	// WorkloadsSaved is the result of SaveWorkloads.
	WorkloadsSaved struct {
		podmanager.ControllerEvent
		Err error
	}
	// SidecarSetsSaved is the result of SaveSidecarSets.
	SidecarSetsSaved struct {
		podmanager.ControllerEvent
		Err error
	}
)

// SavedSidecarSets is the stored state of the SidecarSets.
type SavedSidecarSets struct {
	// Desired holds the SidecarSets that sources delivered.
	Desired []*kruise.SidecarSet
	// Revisions holds the encoded SidecarSet revisions, by name.
	Revisions map[string][]byte
	// HotUpgradeVersion is the highest SIDECARSET_VERSION issued to a hot-upgrade container.
	HotUpgradeVersion int64
}

func (m *Manager) recover(e StateRecovered) {
	if err := errors.Join(m.sidecars.recover(e.SidecarSets), m.workloads.recover(e.Workloads)); err != nil {
		m.pods.Emit(StateLoadFailed{Err: err})
	}
}

// applySnapshot applies a source update. It activates the SidecarSets before any pod is reconciled, so that a pod gets the
// sidecars of the sets that arrive in the same update.
func (m *Manager) applySnapshot(e podmanager.SourceUpdated) {
	before, synced := m.pods.Sources.Latest(e.Snapshot.Source)
	labels := m.pods.Node.Namespaces
	m.pods.Apply(m.now, e)

	newSets := !synced || !slices.Equal(before.SidecarSets, e.Snapshot.SidecarSets)
	newLabels := !apiequality.Semantic.DeepEqual(labels, m.pods.Node.Namespaces)
	if newObjects := len(e.Changed) > 0; newSets || newLabels || newObjects || m.sidecars.hasDeleted() { // the whitelist is a ConfigMap
		m.whitelist = e.Whitelist
		m.syncSidecarSets()
	}
}

func (m *Manager) syncSidecarSets() {
	effects, rejected := m.sidecars.syncSets(m.whitelist, m.now)
	m.pods.Emit(effects...)
	m.pods.ReportProblems(sidecarSetProblemsKey, rejected)
}

func (e SidecarSetsSaved) handle(m *Manager) { m.sidecars.finishSave(e.Err) }

func (e WorkloadsSaved) handle(m *Manager) { m.workloads.finishSave(e.Err, m.now) }

func (e RestartWorkload) handle(m *Manager) {
	m.workloads.restart(e)
	if !e.HooksFollow {
		m.changes.schedule(stepPlan)
	}
}

func (e RestartSidecarSet) handle(m *Manager) { m.sidecars.restart(e.Name, e.Token, m.now) }

func (e ForgetWorkload) handle(m *Manager) {
	m.workloads.forget(e.Key)
	m.pods.Emit(m.workloads.save()...)
}
