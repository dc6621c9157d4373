package pod

import (
	"fmt"
	"hash/fnv"
	"maps"
	"slices"
	"strings"
)

// SidecarRevision is what one pod runs of a SidecarSet: a revision from the set's history, and a configuration. The
// history cannot hold the configuration, because ConfigMaps and Secrets differ between namespaces.
type SidecarRevision struct {
	// Name is the name of the revision in the set's history.
	Name string
	// ConfigHashes covers the sidecars that restart when their configuration changes. It has no empty hash. Copies of
	// the revision share it, so it is never modified.
	ConfigHashes ConfigHashes
}

// ConfigHashes maps sidecars to hashes of the values that they read from ConfigMaps and Secrets.
type ConfigHashes map[string]string

// String returns the hashes in the format of [ConfigHashAnnotation].
func (h ConfigHashes) String() string {
	var list []string
	for _, container := range slices.Sorted(maps.Keys(h)) {
		list = append(list, container+"="+h[container])
	}
	return strings.Join(list, ",")
}

// IsZero reports whether r names no revision.
func (r SidecarRevision) IsZero() bool { return r.Name == "" }

// Equal reports whether two revisions have the same name and configuration.
func (r SidecarRevision) Equal(other SidecarRevision) bool {
	return r.Name == other.Name && maps.Equal(r.ConfigHashes, other.ConfigHashes)
}

// WithConfigHashes returns the revision with the given hashes in addition to its own. An empty hash removes that
// sidecar's entry.
func (r SidecarRevision) WithConfigHashes(hashes ConfigHashes) SidecarRevision {
	if len(hashes) == 0 {
		return r
	}
	all := ConfigHashes{}
	maps.Copy(all, r.ConfigHashes)
	maps.Copy(all, hashes)
	maps.DeleteFunc(all, func(_, hash string) bool { return hash == "" })
	if len(all) == 0 {
		return r.WithoutConfigHashes()
	}
	return SidecarRevision{Name: r.Name, ConfigHashes: all}
}

// WithoutConfigHashes returns the revision as the set's history has it.
func (r SidecarRevision) WithoutConfigHashes() SidecarRevision { return SidecarRevision{Name: r.Name} }

// String returns the revision for messages, with an abbreviation of its configuration.
func (r SidecarRevision) String() string {
	if len(r.ConfigHashes) == 0 {
		return r.Name
	}
	h := fnv.New32a()
	h.Write([]byte(r.ConfigHashes.String()))
	return fmt.Sprintf("%s (configuration %08x)", r.Name, h.Sum32())
}

// MarshalText returns the revision as the state file has it: NAME, or NAME@CONTAINER=HASH,CONTAINER=HASH.
func (r SidecarRevision) MarshalText() ([]byte, error) {
	if len(r.ConfigHashes) == 0 {
		return []byte(r.Name), nil
	}
	return []byte(r.Name + "@" + r.ConfigHashes.String()), nil
}

// UnmarshalText reads the format of MarshalText.
func (r *SidecarRevision) UnmarshalText(text []byte) error {
	name, list, configured := strings.Cut(string(text), "@")
	hashes := ConfigHashes{}
	if configured {
		for item := range strings.SplitSeq(list, ",") {
			container, hash, ok := strings.Cut(item, "=")
			if !ok {
				return fmt.Errorf("cannot read SidecarSet revision %q: %q is not CONTAINER=HASH", text, item)
			}
			hashes[container] = hash
		}
	}
	*r = SidecarRevision{Name: name}.WithConfigHashes(hashes)
	return nil
}
