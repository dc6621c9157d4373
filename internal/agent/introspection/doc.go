// Package introspection says how the node is doing: its health, its status and that of its pods, the
// state of the agent for whoever looks for a fault, and one line for the service manager.
package introspection
