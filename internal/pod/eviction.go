package pod

import "cmp"

// ReasonEvicted is the reason of a [Suspension] for node pressure, or for exceeding a storage limit.
const ReasonEvicted = "Evicted"

// EvictionAmount is an amount of a node's resource in an eviction threshold: Percent of the capacity if Percent is positive, and
// otherwise Quantity.
type EvictionAmount struct {
	Quantity int64
	Percent  float64
	// Max limits the result of Percent, unless it is zero.
	Max int64
}

// Of returns the absolute amount for a capacity.
func (a EvictionAmount) Of(capacity int64) int64 {
	const all = 100
	if a.Percent > 0 {
		return min(int64(float64(capacity)*a.Percent/all), cmp.Or(a.Max, capacity))
	}
	return a.Quantity
}
