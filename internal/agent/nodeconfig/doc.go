// Package nodeconfig says what the configuration means on this machine: the options of the runtime
// client and of the control groups, the delays of pods, and what the node has for them.
package nodeconfig
