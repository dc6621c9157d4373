// Package gc removes the remains of dead pods and containers from the runtime and the disk. [Victims] selects them
// and is pure; [Collector] lists and removes them. Package images collects unused images.
package gc
