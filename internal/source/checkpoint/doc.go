// Package checkpoint caches the non-pod objects that sources deliver, and persists them so that they survive a restart
// of the agent and a broken manifest.
package checkpoint
