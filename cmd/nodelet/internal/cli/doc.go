// Package cli has what the groups of commands share: exit codes and usage errors, common flags and their completion, the selection of
// targets, waiting, and the output for terminals and pipes.
package cli
