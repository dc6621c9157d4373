package apis

import (
	"strconv"
	"strings"

	yaml3 "go.yaml.in/yaml/v3"
)

// lineOf returns the line of a field's key, or of its nearest ancestor if the field is absent.
func lineOf(node *yaml3.Node, path string) int {
	_, line := findField(node, path)
	return line
}

// findField returns the value of a field and the line of its key, or those of its nearest ancestor if the field is absent.
func findField(node *yaml3.Node, path string) (_ *yaml3.Node, line int) {
	line = node.Line
	for path != "" {
		next, rest, found := descend(node, path)
		if next == nil || len(rest) >= len(path) {
			break // the field is absent, or an empty key made no progress
		}
		node, path, line = next, rest, found
	}
	return node, line
}

// descend follows the first segment of path. Map keys may contain dots, so the longest matching key wins.
func descend(node *yaml3.Node, path string) (next *yaml3.Node, rest string, line int) {
	if node.Kind == yaml3.AliasNode {
		node = node.Alias
	}
	path = strings.TrimPrefix(path, ".")
	switch node.Kind {
	case yaml3.MappingNode:
		bare := strings.TrimPrefix(path, "[")
		best := -1
		for i := 0; i+1 < len(node.Content); i += 2 {
			key := node.Content[i].Value
			tail, ok := strings.CutPrefix(bare, key)
			if !ok || (tail != "" && !strings.ContainsRune(".[]", rune(tail[0]))) || len(key) <= best {
				continue
			}
			best = len(key)
			next, rest, line = node.Content[i+1], strings.TrimPrefix(tail, "]"), node.Content[i].Line
		}
	case yaml3.SequenceNode:
		index, tail, ok := strings.Cut(strings.TrimPrefix(path, "["), "]")
		if n, err := strconv.Atoi(index); ok && err == nil && n >= 0 && n < len(node.Content) {
			return node.Content[n], tail, node.Content[n].Line
		}
	default: // scalars have no children
	}
	return next, rest, line
}
