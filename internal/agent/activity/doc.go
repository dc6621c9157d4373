// Package activity follows what is being done to pods: for metrics and traces, and for users who
// wait.
package activity
