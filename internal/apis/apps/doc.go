// Package apps describes workloads of all kinds: their keys, status, claims, command Jobs and size limits. It is pure.
package apps
