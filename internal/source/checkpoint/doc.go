// Package checkpoint caches the non-pod objects that sources deliver, and persists them so that they survive a restart
// of the agent and a broken manifest. It also defines the format of the file that has the kept objects for a backup.
package checkpoint
