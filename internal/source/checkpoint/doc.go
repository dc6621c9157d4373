// Package checkpoint keeps the objects that sources deliver beside pods: for the pods that refer to
// them, and on disk, so that they outlive the agent and a manifest that breaks.
package checkpoint
