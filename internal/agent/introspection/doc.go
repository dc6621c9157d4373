// Package introspection reports the agent's state: health checks, node and pod status, metrics, the debug dump and the
// systemd status line.
package introspection
