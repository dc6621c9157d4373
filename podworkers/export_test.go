package podworkers

import (
	"k8s.io/apimachinery/pkg/types"
)

// UpdateQueue lets tests stand in for the PLEG and the probe manager.
type UpdateQueue = updateQueue

func (w *Workers) Queue(uid types.UID) *UpdateQueue { return w.pods[uid].updates }
func (q *updateQueue) Add(u Update)                 { q.add(u) }
func (q *updateQueue) AddRelisted(s PodStatus)      { q.addRelisted(s) }
