package config

import (
	_ "embed" // the flags of the kubelet
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	yaml3 "go.yaml.in/yaml/v3"
)

// kubeletFlagTable has one flag per line: its name, its field or "-", and "bool" or "list" where that applies.
// It also has the flags that supported versions of kubeadm write and the newest kubelet has dropped.
//
//go:embed kubelet_flags.txt
var kubeletFlagTable string

// KubeletFlag is a flag of the kubelet.
type KubeletFlag struct {
	Name string
	// Field is the field of either kind of configuration that the flag sets, if there is one.
	Field string
	// Bool flags need no value. List flags accumulate: Sources.Flags has their values joined by commas.
	Bool, List bool
}

// KubeletFlags returns the kubelet's flags, ordered by name.
func KubeletFlags() (flags []KubeletFlag) {
	for line := range strings.Lines(kubeletFlagTable) {
		words := append(strings.Fields(line), "")
		flags = append(flags, KubeletFlag{Name: words[0], Field: strings.Trim(words[1], "-"), Bool: words[2] == "bool", List: words[2] == "list"})
	}
	return flags
}

// HasEffect reports whether nodelet honours the flag.
func (f KubeletFlag) HasEffect() bool {
	return f.Name == FlagConfig || f.Name == FlagConfigDir || f.Field != "" && configSchema().at(f.Field) != nil
}

// kubeletFlags applies flags on top of the merged files. Each flag is decoded like its field in a file, so the same
// rules apply.
func (d *decoder) kubeletFlags(explicit *value, given map[string]string) *value {
	for _, f := range KubeletFlags() {
		text, isGiven := given[f.Name]
		if !isGiven || f.Name == FlagConfig || f.Name == FlagConfigDir {
			continue
		}
		d.path = f.Name
		if f.Field == "" {
			d.ignored = append(d.ignored, IgnoredSetting{Field: f.Name, Origin: d.origin(&yaml3.Node{}), Reason: "nodelet does not have this flag"})
			continue
		}
		n, err := flagNode(f, d.nodeletSchema.at(f.Field), text)
		if err != nil {
			d.errorf(&yaml3.Node{}, "%v", err)
			continue
		}
		for _, name := range slices.Backward(strings.Split(f.Field, ".")) {
			n = mappingNode(textNode(name), n)
		}
		upstream := d.upstream
		if upstream.at(f.Field) == nil {
			upstream = nil
		}
		reset := object(Origin{}) // a flag replaces a whole mapping, while a drop-in is merged into it
		if d.nodeletSchema.at(f.Field) != nil {
			reset.set(f.Field, &value{null: true})
		}
		explicit = merge(merge(explicit, reset), d.object(n, d.nodeletSchema, upstream, ""))
	}
	return explicit
}

// flagNode returns the YAML form of a flag's value. s is nil for a field that nodelet does not have.
func flagNode(f KubeletFlag, s *schema, text string) (*yaml3.Node, error) {
	switch {
	case f.Bool:
		parsed, err := strconv.ParseBool(text)
		if err != nil {
			return nil, fmt.Errorf("%q is not %s", text, kindBool.description())
		}
		return &yaml3.Node{Kind: yaml3.ScalarNode, Tag: "!!bool", Value: strconv.FormatBool(parsed)}, nil
	case s == nil:
		return textNode(text), nil
	case f.List:
		return collectionNode(f.Field, s, strings.FieldsFunc(text, func(r rune) bool { return r == ',' }))
	case s.kind == kindInt:
		if _, reason := parseText(text, kindInt); reason != "" {
			return nil, errors.New(reason)
		}
		return &yaml3.Node{Kind: yaml3.ScalarNode, Tag: "!!int", Value: text}, nil
	case text != "" && isPathField(f.Field):
		path, err := filepath.Abs(text)
		return textNode(path), err
	}
	return textNode(text), nil
}

func isPathField(field string) bool {
	return field == "resolvConf" || slices.ContainsFunc(new(Configuration).paths(), func(p pathField) bool { return p.field == field })
}

// collectionNode returns the list or mapping that the items of a flag describe.
func collectionNode(field string, s *schema, items []string) (*yaml3.Node, error) {
	out := mappingNode()
	if s.kind == kindList {
		out.Kind = yaml3.SequenceNode
	}
	for _, item := range items {
		item = strings.TrimSpace(item)
		switch {
		case field == "registerWithTaints":
			pair, effect, found := strings.Cut(item, ":")
			if !found {
				return nil, fmt.Errorf("%q is not KEY[=VALUE]:EFFECT", item)
			}
			key, value, _ := strings.Cut(pair, "=")
			out.Content = append(out.Content,
				mappingNode(textNode("key"), textNode(key), textNode("value"), textNode(value), textNode("effect"), textNode(effect)))
		case s.kind == kindList:
			out.Content = append(out.Content, textNode(item))
		default:
			if err := addPair(out, field, s.item.kind == kindList, item); err != nil {
				return nil, err
			}
		}
	}
	return out, nil
}

// addPair adds KEY=VALUE to a mapping. A repeated key replaces the value, or extends it if values are lists.
func addPair(to *yaml3.Node, field string, lists bool, item string) error {
	separator := "="
	switch field {
	case "evictionHard", "evictionSoft":
		separator = "<"
	case "staticPodURLHeader":
		separator = ":"
	}
	key, text, found := strings.Cut(item, separator)
	if !found {
		return fmt.Errorf("an item is not KEY%sVALUE", separator) // the item may be a credential
	}
	key, v := strings.TrimSpace(key), textNode(strings.TrimSpace(text))
	at := 0
	for at < len(to.Content) && to.Content[at].Value != key {
		at += 2
	}
	if at == len(to.Content) {
		to.Content = append(to.Content, textNode(key), &yaml3.Node{Kind: yaml3.SequenceNode})
	}
	if lists {
		to.Content[at+1].Content = append(to.Content[at+1].Content, v)
	} else {
		to.Content[at+1] = v
	}
	return nil
}

func textNode(text string) *yaml3.Node {
	return &yaml3.Node{Kind: yaml3.ScalarNode, Tag: "!!str", Value: text}
}

func mappingNode(keysAndValues ...*yaml3.Node) *yaml3.Node {
	return &yaml3.Node{Kind: yaml3.MappingNode, Content: keysAndValues}
}
