package cache

// Sources is what is known of the sources of pods. It is immutable.
type Sources struct {
	// Delivered has the number of pods in the newest set, by source.
	Delivered map[string]int
	// Missing names the sources that have not delivered yet.
	Missing []string
	// Refused are changes of immutable objects, by source.
	Refused map[string][]string
	// Listed says that the runtime was listed once.
	Listed bool
}

// Complete reports whether all pods are known: every source delivered, and the runtime was
// listed.
func (s *Sources) Complete() bool { return s.Listed && len(s.Missing) == 0 }

// PutSources takes in the newest state of the sources.
func (c *Cache) PutSources(s *Sources) { c.sources.Store(s) }

// Sources returns the newest state of the sources.
func (c *Cache) Sources() *Sources { return c.sources.Load() }
