// Package plan decides what a pod needs next. It is pure: no goroutine, clock, I/O or logger.
//
// [Compute] takes the desired pod, the latest observation, the stored record and the time. It returns the
// actions that can run now (a wave), the new record, the next deadline and the reasons for waiting.
// syncpod.go shows the stages.
//
// [RequestStop], [Settle] and [Probed] apply a stop request, the results of a wave and a probe result to
// a record. [Probes] selects the probes to run. Phases only move forward:
//
//	syncing -> terminating -> terminated -> finished
package plan
