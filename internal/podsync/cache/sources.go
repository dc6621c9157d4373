package cache

// Sources is the state of the pod sources. It is immutable.
type Sources struct {
	// Synced is the set of sources that have sent their first update.
	Synced map[string]bool
	// Missing names the sources that have not sent an update yet.
	Missing []string
	// Rejections describes the rejected SidecarSets and changes to immutable objects, by source.
	Rejections map[string][]string
	// RuntimeListed means that the initial relist is done.
	RuntimeListed bool
}

// Complete reports whether all pods are known: every source has sent an update, and the runtime's pods were listed.
func (s *Sources) Complete() bool { return s.RuntimeListed && len(s.Missing) == 0 }

// PutSources stores the state of the sources.
func (c *Cache) PutSources(s *Sources) { c.sources.Store(s) }

// Sources returns the latest state of the sources.
func (c *Cache) Sources() *Sources { return c.sources.Load() }
