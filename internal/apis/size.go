package apis

import (
	"fmt"

	yaml3 "go.yaml.in/yaml/v3"
)

const (
	// BytesMax is the size limit of a manifest, with its YAML aliases expanded.
	BytesMax = 10 << 20
	// objectBytesMax is the size limit of one decoded object, and the API server's request limit.
	objectBytesMax = 3 << 20
	// nodeBytes is added to the text length of each key and value. It approximates indentation and punctuation, and
	// makes empty values, which decode to large structs, count toward the limit.
	nodeBytes = 16
)

// sizer computes expanded sizes without expanding anything. It caches the sizes of anchors.
type sizer map[*yaml3.Node]int

// size returns the expanded size of a node, or BytesMax+1 if it is larger or infinite.
func (s sizer) size(n *yaml3.Node) int {
	if n.Kind == yaml3.AliasNode {
		n = n.Alias
	}
	if size, known := s[n]; known {
		return size
	}
	if n.Anchor != "" {
		s[n] = BytesMax + 1 // seen only by an alias inside its own anchor
	}
	size := nodeBytes + len(n.Value)
	for _, child := range n.Content {
		size = min(size+s.size(child), BytesMax+1)
	}
	if n.Anchor != "" {
		s[n] = size
	}
	return size
}

// aliasBytes returns how many bytes the aliases below a node add, at most BytesMax+1.
func (s sizer) aliasBytes(n *yaml3.Node) int {
	if n.Kind == yaml3.AliasNode {
		return s.size(n)
	}
	total := 0
	for _, child := range n.Content {
		total = min(total+s.aliasBytes(child), BytesMax+1)
	}
	return total
}

// countAliasBytes adds the aliases of a document to the size of the file, or reports that they do not fit.
func (d *decoder) countAliasBytes(root *yaml3.Node) bool {
	growth := d.sizes.aliasBytes(root)
	if growth > 0 && d.bytes+growth > BytesMax {
		d.fail(Error{Line: d.tree.line(root), Reason: "Syntax", Detail: expansionTooLarge()})
		d.index++
		return false
	}
	d.bytes += growth
	return true
}

func expansionTooLarge() string {
	return fmt.Sprintf("with its aliases (*) expanded, the file is larger than %d MiB", BytesMax>>20)
}

func objectTooLarge(line int) Error {
	return Error{Line: line, Reason: "TooLarge", Detail: fmt.Sprintf(
		"the object is larger than %d MiB, counting aliases (*) and %d bytes for each key and value", objectBytesMax>>20, nodeBytes)}
}
