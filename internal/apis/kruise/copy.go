package kruise

import (
	"encoding/json"
	"fmt"

	"k8s.io/apimachinery/pkg/runtime"
)

// DeepCopy returns a deep copy of the set.
func (s *SidecarSet) DeepCopy() *SidecarSet { return copyOf(s) }

// DeepCopyObject implements runtime.Object.
func (s *SidecarSet) DeepCopyObject() runtime.Object { return copyOf(s) }

// DeepCopyObject implements runtime.Object.
func (a *AlphaSidecarSet) DeepCopyObject() runtime.Object { return copyOf(a) }

// copyOf copies through JSON, so that new fields cannot be missed.
func copyOf[T any](from *T) *T {
	out := new(T)
	if err := json.Unmarshal(Encode(from), out); err != nil {
		panic(fmt.Sprintf("cannot copy a SidecarSet: %v", err)) // a bug in the types
	}
	return out
}

// Encode returns the JSON of a set or of a part of one.
func Encode(part any) []byte {
	text, err := json.Marshal(part)
	if err != nil {
		panic(fmt.Sprintf("cannot encode a part of a SidecarSet: %v", err)) // a bug in the types
	}
	return text
}
