package pod

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
)

// Inputs is what a container starts from besides its spec. An empty field is unknown or does not apply.
type Inputs struct {
	// ImageID is the image that the spec's name resolved to. ImageDigest gets it from the registry again, should it be removed.
	ImageID     string `json:"imageID,omitempty"`
	ImageDigest string `json:"imageDigest,omitempty"`
	// ConfigMaps has the version of each ConfigMap that the container reads.
	ConfigMaps ConfigVersions `json:"configMaps,omitempty"`
	// ValuesHash covers only the keys that it reads from them, and SecretsHash those that it reads from Secrets.
	ValuesHash  string `json:"valuesHash,omitempty"`
	SecretsHash string `json:"secretsHash,omitempty"`
	// PinHash is the [Inputs.Hash] of the pin that the container was created with. The other fields differ from that
	// pin if its image or values were lost.
	PinHash string `json:"pinHash,omitempty"`
	// Incomplete means that a required ConfigMap or key does not exist, so that no new pod can start from these values.
	Incomplete bool `json:"incomplete,omitempty"`
}

// Hash identifies the image and the ConfigMap versions. It is empty if there are none.
func (in Inputs) Hash() string {
	if in.ImageID == "" && in.ConfigMaps == "" {
		return ""
	}
	return hashOf([]string{in.ImageID, string(in.ConfigMaps)})
}

// Differs reports whether two inputs are known to differ in something that can be restored, which excludes Secrets.
func (in Inputs) Differs(other Inputs) bool {
	return in.ImageDiffers(other) || len(in.ChangedConfigMaps(other)) > 0
}

// ImageDiffers reports whether two inputs are known to have different images.
func (in Inputs) ImageDiffers(other Inputs) bool {
	return in.ImageID != "" && other.ImageID != "" && in.ImageID != other.ImageID
}

// ValuesDiffer reports whether two inputs are known to have different values from ConfigMaps or Secrets.
func (in Inputs) ValuesDiffer(other Inputs) bool {
	return len(in.ChangedConfigMaps(other)) > 0 || !SameHash(in.SecretsHash, other.SecretsHash)
}

// HasOldValues reports whether an update in place to next must restart a container because a new container would get other values,
// which are in fresh. It is false for a container that restarts on changes anyway.
func (c Container) HasOldValues(next *corev1.Pod, fresh Inputs) bool {
	assigned, watched := RolloutConfigHash(next, c.Name)
	restartsOnChange := watched && !SameHash(c.Uses, assigned)
	return c.Kind != KindInit && !restartsOnChange && c.Inputs.ValuesDiffer(fresh)
}

// ChangedConfigMaps returns the sorted names of the ConfigMaps whose versions differ, unless the container gets the same
// values from them.
func (in Inputs) ChangedConfigMaps(other Inputs) (names []string) {
	if in.ValuesHash == other.ValuesHash {
		return nil
	}
	others := other.ConfigMaps.ByName()
	for name, version := range in.ConfigMaps.ByName() {
		if others[name] != "" && others[name] != version {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// Or returns the restorable inputs, with the unknown ones taken from fallback.
func (in Inputs) Or(fallback Inputs) Inputs {
	if in.ImageID == "" {
		in.ImageID, in.ImageDigest = fallback.ImageID, fallback.ImageDigest
	}
	return Inputs{
		ImageID: in.ImageID, ImageDigest: in.ImageDigest,
		ConfigMaps: in.ConfigMaps.Or(fallback.ConfigMaps),
		ValuesHash: cmp.Or(in.ValuesHash, fallback.ValuesHash),
	}
}

// Annotation returns the value to record on a CRI container, or "". It omits the image, which the runtime reports.
func (in Inputs) Annotation() string {
	if in.Incomplete { // the container starts with the files that its volume has kept, whose version is unknown
		in.ConfigMaps, in.ValuesHash = "", ""
	}
	return strings.TrimRight(strings.Join([]string{string(in.ConfigMaps), in.ValuesHash, in.SecretsHash, in.PinHash}, ";"), ";")
}

// ParseInputs reverses [Inputs.Annotation].
func ParseInputs(imageID, annotation string) Inputs {
	configMaps, rest, _ := strings.Cut(annotation, ";")
	values, rest, _ := strings.Cut(rest, ";")
	secrets, pin, _ := strings.Cut(rest, ";")
	return Inputs{ImageID: imageID, ConfigMaps: ConfigVersions(configMaps), ValuesHash: values, SecretsHash: secrets, PinHash: pin}
}

// ConfigVersions is a sorted, comma-separated list of NAME@VERSION. It is text so that [Inputs] is comparable.
type ConfigVersions string

// versionSeparator cannot be part of the name of a ConfigMap.
const versionSeparator = "@"

// VersionedName returns the name under which an earlier version of a ConfigMap is retained.
func VersionedName(name, version string) string { return name + versionSeparator + version }

// NewConfigVersions returns the list for a map from names to versions.
func NewConfigVersions(byName map[string]string) ConfigVersions {
	var list []string
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		list = append(list, VersionedName(name, byName[name]))
	}
	return ConfigVersions(strings.Join(list, ","))
}

// ByName returns a new map from names to versions.
func (v ConfigVersions) ByName() map[string]string {
	out := map[string]string{}
	for item := range strings.SplitSeq(string(v), ",") {
		if name, version, ok := strings.Cut(item, versionSeparator); ok {
			out[name] = version
		}
	}
	return out
}

// Or adds the versions of fallback for the ConfigMaps that v does not list.
func (v ConfigVersions) Or(fallback ConfigVersions) ConfigVersions {
	if fallback == "" || fallback == v {
		return v
	}
	all := fallback.ByName()
	maps.Copy(all, v.ByName())
	return NewConfigVersions(all)
}
