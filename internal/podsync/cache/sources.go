package cache

// Sources is the state of the pod sources. It is immutable.
type Sources struct {
	// Delivered is the set of sources that have sent their first update.
	Delivered map[string]bool
	// Missing names the sources that have not sent an update yet.
	Missing []string
	// Refused describes the rejected SidecarSets and changes to immutable objects, by source.
	Refused map[string][]string
	// Listed means that the initial relist is done.
	Listed bool
}

// Complete reports whether all pods are known: every source has sent an update, and the runtime's pods were listed.
func (s *Sources) Complete() bool { return s.Listed && len(s.Missing) == 0 }

// PutSources stores the state of the sources.
func (c *Cache) PutSources(s *Sources) { c.sources.Store(s) }

// Sources returns the latest state of the sources.
func (c *Cache) Sources() *Sources { return c.sources.Load() }
