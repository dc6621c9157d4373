package apis

import (
	"encoding/json"
	"regexp"

	yaml3 "go.yaml.in/yaml/v3"
	"k8s.io/apimachinery/pkg/runtime"
)

var listIndex = regexp.MustCompile(`\[\d+\]`)

// WithoutIndexes removes the positions of list items from a field path, because a field is not new if its item has only moved.
func WithoutIndexes(path string) string { return listIndex.ReplaceAllString(path, "[]") }

// ToleranceOf returns a function that reports whether an error of a ratcheted check of next is one that the installed version has
// too: at the same field, with the same value. The position in a list does not count, so that other items can be inserted.
func ToleranceOf(installed, next runtime.Object) func(field, reason string) bool {
	type fault struct{ field, value string }
	text, _ := json.Marshal(installed) // both were decoded from JSON
	nextText, _ := json.Marshal(next)
	before, after := nodeOfJSON(text), nodeOfJSON(nextText)
	faultIn := func(object *yaml3.Node, field string) fault {
		return fault{WithoutIndexes(field), valueAt(object, field)}
	}
	errs := append(CheckSourceRangesAnnotation(installed), CheckBalancerAddress(installed)...)
	for _, e := range Decode(text) {
		if e != nil {
			errs = append(errs, e.NetworkingErrors...)
		}
	}
	known := map[fault]bool{}
	for _, e := range errs {
		known[faultIn(before, e.Field)] = true
	}
	return func(field, reason string) bool {
		if reason == "DuplicateField" { // the stored form may no longer show it
			return faultIn(before, field) == faultIn(after, field)
		}
		return known[faultIn(after, field)]
	}
}

func nodeOfJSON(text []byte) *yaml3.Node {
	var value any
	var node yaml3.Node
	_ = json.Unmarshal(text, &value) // json.Marshal wrote it
	_ = node.Encode(value)           // it sorts the keys
	return &node
}

// valueAt returns the value of a field as text, or that of its nearest ancestor if the field is absent.
func valueAt(object *yaml3.Node, path string) string {
	node, _ := findField(object, path)
	text, _ := yaml3.Marshal(node) // Encode built it
	return string(text)
}
