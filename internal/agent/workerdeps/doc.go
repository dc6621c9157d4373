// Package workerdeps implements the interfaces that pod workers call. Each type combines the node's
// components for one of them, and holds only what it calls.
package workerdeps
