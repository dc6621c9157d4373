package volumecheck

import (
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/pv"
	"nodelet.dev/nodelet/internal/node/hostpaths"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/pod/prereq"
)

// CheckSources returns the error that a new pod would get for a missing ConfigMap, Secret, key or claim, or else the paths to pass to
// [CheckPath]. It reads only memory, because it runs on the sync loop.
func CheckSources(m Volumes, p *corev1.Pod) (paths []prereq.RequiredPath, err error) {
	for i := range p.Spec.Volumes {
		v := &p.Spec.Volumes[i]
		if !pod.UsesVolume(&p.Spec, v) || v.Ephemeral != nil {
			continue
		}
		volume, err := m.CheckSource(p, v)
		if err != nil {
			return nil, err
		}
		if volume.Type == string(corev1.HostPathDirectoryOrCreate) || volume.Type == string(corev1.HostPathFileOrCreate) {
			volume.Type = ""
		}
		if hostpaths.IsHostPath(volume) {
			paths = append(paths, prereq.RequiredPath{Volume: v.Name, Path: volume.Path, Type: volume.Type, RecordsDir: m.RecordsFor(p, v).Dir})
		}
	}
	return paths, nil
}

// CheckPath returns why a pod could not use a path. It changes nothing, and blocks for as long as the file system does not answer.
func CheckPath(p prereq.RequiredPath) error {
	hostpaths.Probe(p.Path)
	if err := (hostpaths.Records{Dir: p.RecordsDir}).Check(p.Path); err != nil {
		return pod.MissingVolumeError(p.Volume, err)
	}
	if p.Type == "" {
		return nil
	}
	return hostpaths.CheckVolume(p.Volume, pv.Volume{Path: p.Path, Type: p.Type})
}
