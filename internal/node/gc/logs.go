package gc

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"

	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/node/logs/logfile"
	"nodelet.dev/nodelet/internal/pod"
)

// keepLogs is how many logs of each container stay, whatever the runtime still
// knows: that of the newest instance, and the one that --previous shows.
const keepLogs = 2

// LogVictims chooses among the logs of one container, by the numbers of their
// instances. Those of instances that the runtime has stay, and so do the newest;
// the others belong to instances that were removed, by us or by anybody else.
func LogVictims(logs, present []uint32) []uint32 {
	logs = slices.Sorted(slices.Values(logs))
	var out []uint32
	for _, n := range logs[:max(len(logs)-keepLogs, 0)] {
		if !slices.Contains(present, n) {
			out = append(out, n)
		}
	}
	return out
}

// removeLogs removes the logs of instances that are gone: those that were just
// removed, and those of which an agent before this one, or anybody else, removed
// only the container.
func (c *Collector) removeLogs(pods map[types.UID]pod.Observation, removed map[string]bool) error {
	dirs, err := logfile.ListPodDirs(c.PodLogsDir)
	failed := []error{err}
	for _, uid := range slices.Sorted(maps.Keys(pods)) {
		identity, known := pods[uid].Identity()
		if !known || !c.Worked(uid) {
			continue
		}
		present := map[string][]uint32{}
		for _, x := range pods[uid].Containers {
			if !removed[x.ID] {
				present[x.Name] = append(present[x.Name], x.Attempt)
			}
		}
		logs, err := logfile.Find(dirs[uid])
		if err != nil {
			failed = append(failed, fmt.Errorf("cannot list the old logs of pod %s: %w", identity.Key, err))
		}
		for container, index := range logs {
			for _, n := range LogVictims(index.Attempts(), present[container]) {
				failed = append(failed, logfile.Remove(index[n], n))
			}
		}
	}
	return errors.Join(failed...)
}

// RemoveLogsOf removes all logs of a pod.
func RemoveLogsOf(podLogsDir string, uid types.UID) error {
	dirs, err := logfile.PodDirs(podLogsDir, uid)
	for _, dir := range dirs {
		err = errors.Join(err, os.RemoveAll(dir))
	}
	return err
}
