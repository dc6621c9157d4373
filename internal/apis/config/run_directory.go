package config

import "cmp"

// RunDirectory returns the directory of the agent's socket, with the precedence of Load. It skips the parts of the
// configuration that are invalid or unreadable, because the agent may be running with an earlier version, and its
// clients need not be root.
func RunDirectory(s Sources) string {
	if dir, _ := flagOrEnv("run-dir", variables(s.Environ), s.Flags); dir != "" {
		return dir
	}
	var dir string
	if l, _ := Load(s); l.tree != nil && l.tree.fields["runDirectory"] != nil {
		dir, _ = l.tree.fields["runDirectory"].scalar.(string)
	}
	return cmp.Or(dir, Default().RunDirectory)
}
