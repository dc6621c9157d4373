// Package pressure relieves memory, disk and PID pressure: it measures the node, reclaims unused resources and evicts
// pods. Package eviction evaluates the thresholds and selects the victims.
package pressure
