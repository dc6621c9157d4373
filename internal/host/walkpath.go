package host

import (
	"os"
	"path/filepath"
	"strings"
)

// maxSymlinks is the kernel's limit for one path.
const maxSymlinks = 40

// WalkPath resolves an absolute path. It visits each entry before reading it.
func WalkPath(path string, visit func(entry string)) (resolved string) {
	resolved = "/"
	for rest, links := strings.Split(path, "/"), 0; len(rest) > 0 && links < maxSymlinks; {
		entry := filepath.Join(resolved, rest[0])
		rest = rest[1:]
		visit(entry)
		target, err := os.Readlink(entry)
		if err != nil {
			resolved = entry
			continue
		}
		if filepath.IsAbs(target) {
			resolved = "/"
		}
		rest, links = append(strings.Split(target, "/"), rest...), links+1
	}
	return resolved
}
