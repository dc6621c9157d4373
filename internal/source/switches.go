package source

import (
	"path/filepath"

	"k8s.io/apimachinery/pkg/util/sets"

	"nodelet.dev/nodelet/internal/host"
)

// A switch replaces a link through which many manifests are reached, such as the link to an unpacked archive or to a commit from git.
// Those files change at one moment, but are read one after the other. If each took effect alone, a new pod could start with the old
// values of a ConfigMap whose file takes longer to parse. So the source sends no set until it has read all of them.

// resolveTargets returns the directories to which the manifest path and the links in it lead.
func (s *scanner) resolveTargets() sets.Set[string] {
	ignore := func(string) {}
	targets := sets.New(host.WalkPath(s.path, ignore))
	for _, link := range s.links {
		targets.Insert(filepath.Dir(host.WalkPath(link, ignore)))
	}
	return targets
}

// awaitsSwitch reports whether the scan that has just ended may have read only a part of a switch. It looks for the switch after the
// scan, because one listing can see the files of both sides.
func (s *scanner) awaitsSwitch(settled bool) bool {
	before := s.targets
	s.targets = s.resolveTargets()
	if before.IsSuperset(s.targets) {
		s.isSwitching = s.isSwitching && !settled && s.awaitsClosedFile()
	} else {
		s.isSwitching, s.commit = true, ReadGitCommit(s.path)
	}
	s.relist = s.relist || s.isSwitching
	return s.isSwitching
}

// awaitsClosedFile reports whether a file is unsettled that no program is writing. Such a program could delay a switch for ever.
func (s *scanner) awaitsClosedFile() bool {
	for name := range s.unsettled {
		if settleDelay(name) != writerTimeout {
			return true
		}
	}
	return false
}
