// Package activity tracks the pod workers' in-flight actions, for metrics, traces and status messages.
package activity
