package fakecri

// Uses is the former name of SetMemoryUsage.
//
// Deprecated: Use [Process.SetMemoryUsage].
func (p *Process) Uses(bytes int64) { p.SetMemoryUsage(bytes) }
