package pod

// ReasonEvicted is the reason of a [Suspension] for node pressure, or for exceeding a storage limit.
const ReasonEvicted = "Evicted"
