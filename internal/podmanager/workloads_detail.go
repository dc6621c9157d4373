package podmanager

import (
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/podmanager/workload"
)

// WorkloadDetail is a declared workload with its status and pods. Other goroutines may read it.
type WorkloadDetail struct {
	Object  apps.Object
	Status  apps.Status
	State   workload.State
	Members map[string]workload.Member
}

// WorkloadDetails returns all declared workloads.
func (m *Manager) WorkloadDetails() (out []WorkloadDetail) {
	members := workloadMembers(m.pods, m.suspensions, m.node.Uses)
	for _, w := range m.workloads.shown {
		if o := m.sources.workload(w.Key); o != nil {
			out = append(out, WorkloadDetail{Object: o, Status: w.Status, State: m.workloads.states[w.Key], Members: members[w.Key]})
		}
	}
	return out
}
