package gc

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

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
	var failed []error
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
		dir := logDir(c.PodLogsDir, identity.Key, uid)
		containers, err := os.ReadDir(dir)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			failed = append(failed, fmt.Errorf("cannot look for old logs of pod %s: %w", identity.Key, err))
		}
		for _, e := range containers {
			if e.IsDir() {
				failed = append(failed, removeOldLogs(filepath.Join(dir, e.Name()), present[e.Name()]))
			}
		}
	}
	return errors.Join(failed...)
}

func removeOldLogs(dir string, present []uint32) error {
	logs, err := logfile.Attempts(dir)
	if err != nil {
		return err
	}
	failed := []error{}
	for _, n := range LogVictims(logs, present) {
		failed = append(failed, logfile.Remove(dir, n))
	}
	return errors.Join(failed...)
}

func logDir(podLogsDir string, key types.NamespacedName, uid types.UID) string {
	return filepath.Join(podLogsDir, fmt.Sprintf("%s_%s_%s", key.Namespace, key.Name, uid))
}

// RemoveLogs removes the logs of a pod of which nothing is left.
func RemoveLogs(podLogsDir string, key types.NamespacedName, uid types.UID) error {
	return os.RemoveAll(logDir(podLogsDir, key, uid))
}

// RemoveLogsOf is RemoveLogs for a pod of which only the UID is known.
func RemoveLogsOf(podLogsDir string, uid types.UID) error {
	entries, err := os.ReadDir(podLogsDir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("cannot look for the logs of pod %s: %w", uid, err)
	}
	var failed []error
	for _, e := range entries {
		if e.IsDir() && strings.HasSuffix(e.Name(), "_"+string(uid)) {
			failed = append(failed, os.RemoveAll(filepath.Join(podLogsDir, e.Name())))
		}
	}
	return errors.Join(failed...)
}
