package pod

import "fmt"

// IDRange is the mapping of a pod's user namespace: Length host UIDs and GIDs, of which First maps to 0 in the pod. The
// zero value means the host's user namespace.
type IDRange struct {
	First  uint32 `json:"first"`
	Length uint32 `json:"length"`
}

// IsZero reports whether there is no range.
func (r IDRange) IsZero() bool { return r == IDRange{} }

// String returns the range as first-last.
func (r IDRange) String() string {
	if r.IsZero() {
		return "none"
	}
	return fmt.Sprintf("%d-%d", r.First, uint64(r.First)+uint64(r.Length)-1)
}

// Overlaps reports whether two ranges have an ID in common.
func (r IDRange) Overlaps(o IDRange) bool {
	return uint64(r.First) < uint64(o.First)+uint64(o.Length) && uint64(o.First) < uint64(r.First)+uint64(r.Length)
}
