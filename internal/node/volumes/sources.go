package volumes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/claims"
	"nodelet.dev/nodelet/internal/pod"
)

// CheckSources returns the error that a new pod would get for a missing ConfigMap, Secret, key or claim, or else the paths to pass to
// [CheckPath]. It reads only memory, because it runs on the sync loop.
func (m *Manager) CheckSources(p *corev1.Pod) (paths []pod.RequiredPath, err error) {
	for i := range p.Spec.Volumes {
		v := &p.Spec.Volumes[i]
		if !pod.UsesVolume(&p.Spec, v) || v.Ephemeral != nil {
			continue
		}
		volume, err := m.checkSource(p, v)
		if err != nil && !errors.Is(err, errNotSynced) {
			return nil, err
		}
		if volume.Type == string(corev1.HostPathDirectoryOrCreate) || volume.Type == string(corev1.HostPathFileOrCreate) {
			volume.Type = ""
		}
		if isHostPath(volume) {
			paths = append(paths, pod.RequiredPath{Volume: v.Name, Path: volume.Path, Type: volume.Type, RecordsDir: m.recordsFor(p, v).dir})
		}
	}
	return paths, nil
}

// isHostPath reports whether a volume is a path of the host. The plug-ins for CSI and NFS mount theirs in the background.
func isHostPath(v claims.Volume) bool {
	return v.Path != "" && v.Type != claims.TypeCSI && v.Type != claims.TypeNFS
}

func (m *Manager) checkSource(p *corev1.Pod, v *corev1.Volume) (claims.Volume, error) {
	if h := v.HostPath; h != nil {
		return claims.Volume{Path: h.Path, Type: string(*cmp.Or(h.Type, new(corev1.HostPathUnset)))}, nil
	}
	name, _, isClaim := pod.ClaimOf(p, v)
	if !isClaim {
		_, err := contentPlugin{m.host}.payload(p, v)
		return claims.Volume{}, err
	}
	key := pod.RefKey(p, name)
	claim, known := m.Claims.lookUp(key.NamespacedName)
	volume, problem := (claimPlugin{m.host}).resolveClaimWith(func(types.NamespacedName) bool { return true }, p, name, true)
	if problem != "" {
		return volume, claimError(p, v, name, problem)
	}
	if volume.Path == "" && !key.Cluster {
		if volume.Path = claim.Path; !known { // it never gets new storage
			volume.Type = string(corev1.HostPathDirectory)
		}
	}
	return volume, nil
}

// CheckPath returns why a pod could not use a path. It changes nothing, and blocks for as long as the file system does not answer.
func CheckPath(p pod.RequiredPath) error {
	touch(p.Path)
	if err := (pathRecords{p.RecordsDir}).check(p.Path); err != nil {
		return missingError(p.Volume, err)
	}
	if p.Type == "" {
		return nil
	}
	return checkVolume(p.Volume, claims.Volume{Path: p.Path, Type: p.Type})
}

// touch returns when the file system of a path has answered, in any way. Unlike stat, statfs is never answered from a cache.
func touch(path string) { _ = unix.Statfs(path, &unix.Statfs_t{}) }

// answerTimeout is how long a path may take to answer.
const answerTimeout = 5 * time.Second

var errNoAnswer = errors.New("has not answered; check its disk or file server")

// awaitAnswer keeps its caller from a path whose file system hangs. Nothing could interrupt it there, nor the runtime. Once a path is
// overdue, it returns at once.
func (js *backgroundJobs) awaitAnswer(path string) error {
	call, _ := js.calls.Start("answer "+path, func() error { touch(path); return nil })
	if _, ok := call.Wait(context.Background(), call.Started.Add(answerTimeout)); !ok {
		return awaitingPath(path, fmt.Errorf("host path %s %w", path, errNoAnswer))
	}
	return nil
}
