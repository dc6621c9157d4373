package pod

import (
	"errors"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
)

// RestartOnChangeAnnotation restarts containers in place when a value changes that they read from a ConfigMap, or that they read from
// a Secret. The annotation's value is "true" for all long-running containers, "false", or a comma-separated list of names. A Secret that
// is mounted as a directory restarts only a named container, because with "true" a renewed certificate must not restart a database.
const RestartOnChangeAnnotation = "nodelet.dev/restart-on-change"

// ParseRestartOnChange parses the value of RestartOnChangeAnnotation.
func ParseRestartOnChange(spec *corev1.PodSpec, text string) ([]string, error) {
	all := LongRunningContainers(spec)
	switch text {
	case "true":
		return all, nil
	case "false":
		return nil, nil
	}
	names := strings.Split(text, ",")
	for i, name := range names {
		if !slices.Contains(all, name) || slices.Contains(names[:i], name) {
			return nil, errors.New(`must be "true", "false", or a comma-separated list, ` +
				"without spaces or duplicates, of these long-running containers: " + strings.Join(all, ","))
		}
	}
	return names, nil
}

// RestartsOnChange returns the names of the containers selected by RestartOnChangeAnnotation.
func RestartsOnChange(p *corev1.Pod) []string {
	text, found := p.Annotations[RestartOnChangeAnnotation]
	if !found {
		return nil
	}
	names, err := ParseRestartOnChange(&p.Spec, text)
	if err != nil {
		return nil // stored before validation rejected such values
	}
	return names
}

// ConfigHashAnnotation lets a rolling update control when RestartOnChangeAnnotation restarts each pod's containers. Its
// value is "CONTAINER=HASH,...": a listed container is restarted only if its current ConfigMap and Secret values have
// that hash.
const ConfigHashAnnotation = "nodelet.dev/config-revision"

// ConfigHashFunc returns the hash of a container's current ConfigMap and Secret values.
type ConfigHashFunc func(p *corev1.Pod, container string) string

// FormatConfigHashes returns the current value for ConfigHashAnnotation, or "" if the pod does not restart on changes.
func FormatConfigHashes(p *corev1.Pod, configHash ConfigHashFunc) string {
	var list []string
	for _, name := range RestartsOnChange(p) {
		list = append(list, name+"="+configHash(p, name))
	}
	return strings.Join(list, ",")
}

// InitFilesAnnotation has the hash of the ConfigMaps that the init containers of a workload's pod mount. Only a new pod runs its init
// containers again, so a change of this annotation replaces the pod.
const InitFilesAnnotation = "nodelet.dev/init-files-revision"

// InitFilesHash returns the value for InitFilesAnnotation, or "" unless RestartOnChangeAnnotation is "true". An init container often
// renders the configuration of the other containers from a mounted template.
func InitFilesHash(p *corev1.Pod, configHash ConfigHashFunc) string {
	if p.Annotations[RestartOnChangeAnnotation] != "true" {
		return ""
	}
	reader := corev1.Container{Name: "init-files"} // as a regular container, its hash has a part for mounted ConfigMaps alone
	for _, c := range p.Spec.InitContainers {
		for _, m := range c.VolumeMounts {
			if KindOf(&p.Spec, c.Name) == KindInit {
				reader.VolumeMounts = append(reader.VolumeMounts, corev1.VolumeMount{Name: m.Name})
			}
		}
	}
	withReader := *p
	withReader.Spec.InitContainers, withReader.Spec.Containers = nil, []corev1.Container{reader}
	_, files, _ := strings.Cut(configHash(&withReader, reader.Name), partSeparator)
	return files
}

// RolloutConfigHash returns the hash that ConfigHashAnnotation lists for a container.
func RolloutConfigHash(p *corev1.Pod, container string) (hash string, listed bool) {
	for item := range strings.SplitSeq(p.Annotations[ConfigHashAnnotation], ",") {
		if name, hash, ok := strings.Cut(item, "="); ok && name == container {
			return hash, true
		}
	}
	return "", false
}

// A container's configuration hash has a second part if the container restarts on changes and mounts a ConfigMap as a directory.
// It has a third part if the annotation names the container, and it mounts a Secret as a directory. nodelet 0.1.0 wrote only the first
// part, and 0.6.0 only the first two. [SameHash] ignores a part that one of two hashes lacks, so an upgrade restarts nothing.

// WithMountedFiles adds the hashes of a container's mounted ConfigMaps and Secrets to its configuration hash. Each may be empty.
func WithMountedFiles(configHash, configMapsHash, secretsHash string) string {
	return strings.TrimRight(configHash+partSeparator+configMapsHash+partSeparator+secretsHash, partSeparator)
}

// WithoutMountedSecrets returns a configuration hash as nodelet 0.6.0 would have written it.
func WithoutMountedSecrets(configHash string) string {
	first, rest, _ := strings.Cut(configHash, partSeparator)
	second, _, _ := strings.Cut(rest, partSeparator)
	return WithMountedFiles(first, second, "")
}

// CoversMountedSecrets reports whether a configuration hash has the third part.
func CoversMountedSecrets(configHash string) bool {
	return configHash != WithoutMountedSecrets(configHash)
}

// WithoutMountedFiles returns a configuration hash as nodelet 0.1.0 would have written it.
func WithoutMountedFiles(configHash string) string {
	first, _, _ := strings.Cut(configHash, partSeparator)
	return first
}

// RestartsOnMountedFiles reports whether the configuration hash of a container covers its mounted ConfigMap directories. The hash does
// not if a rollout has assigned a hash without them, because the container would then restart before a rollout has reached its pod.
func RestartsOnMountedFiles(p *corev1.Pod, container string) bool {
	assigned, listed := RolloutConfigHash(p, container)
	return slices.Contains(RestartsOnChange(p), container) && (!listed || assigned != WithoutMountedFiles(assigned))
}

// RestartsOnMountedSecrets is like [RestartsOnMountedFiles], for mounted Secret directories.
func RestartsOnMountedSecrets(p *corev1.Pod, container string) bool {
	assigned, listed := RolloutConfigHash(p, container)
	isNamed := p.Annotations[RestartOnChangeAnnotation] != "true" && slices.Contains(RestartsOnChange(p), container)
	return isNamed && (!listed || CoversMountedSecrets(assigned))
}

// AdoptedConfig is the configuration hash that counts for an instance which was created without a hash of its mounted Secrets: the first
// hash that covered them. Without it, no renewal would ever restart that instance.
type AdoptedConfig struct {
	ContainerID string `json:"containerID"`
	Hash        string `json:"hash"`
}

// ConfigHashOf returns the hash of the values with which an instance counts as started.
func (r *Record) ConfigHashOf(c Container) string {
	if adopted := r.Container(c.Name).AdoptedConfig; adopted.Hash != "" && adopted.ContainerID == c.ID {
		return adopted.Hash
	}
	return c.Uses
}
