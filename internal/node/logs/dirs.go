package logs

import (
	"errors"
	"os"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/node/logs/logfile"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/runtime/convert"
)

// podDirs returns the log directories of a pod. It lists those of all pods only once, because a sandbox that is
// created later has the name of its pod or of its mirror pod.
func (m *Manager) podDirs(uid types.UID, key types.NamespacedName) (dirs []string, err error) {
	m.mu.Lock()
	if m.initialDirs == nil {
		m.initialDirs, err = logfile.ListPodDirs(m.dir)
	}
	dirs = slices.Clone(m.initialDirs[uid])
	m.mu.Unlock()
	for _, name := range []string{key.Name, pod.MirrorName(key.Name, m.NodeName)} {
		dir := convert.LogDir(m.dir, &corev1.Pod{Namespace: key.Namespace, Name: name, UID: uid})
		// The name of an orphaned pod comes from labels in the runtime, and may contain slashes.
		if slices.Contains(dirs, dir) || strings.Contains(key.Namespace+name+string(uid), "/") {
			continue
		}
		if info, err := os.Lstat(dir); err == nil && !info.Mode().IsRegular() {
			dirs = append(dirs, dir)
		}
	}
	return dirs, err
}

// find returns the logs of a pod by container name. With an error, it returns those that it could list.
func (m *Manager) find(p *corev1.Pod) (map[string]logfile.Index, error) {
	dirs, listErr := m.podDirs(p.UID, pod.KeyOf(p))
	logs, err := logfile.Find(dirs)
	return logs, errors.Join(listErr, err)
}
