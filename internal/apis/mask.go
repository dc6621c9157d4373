package apis

import (
	"cmp"
	"encoding/base64"
	"fmt"
	"maps"
	"regexp"
	"slices"

	corev1 "k8s.io/api/core/v1"
)

// FileChange is the content of a manifest before and after a change.
type FileChange struct{ Before, After []byte }

// MaskSecrets returns the changes with the values of Secrets hidden as kubectl diff hides them: a value that changes becomes
// "*** (before)" and "*** (after)", and any other "***". It takes all files at once, because a Secret may move to another file.
// The result is only for display.
func MaskSecrets(files []FileChange) []FileChange {
	before, after := secretTexts{}, secretTexts{}
	parsed := make([]struct {
		before, after []RawDocument
		isSensitive   bool
	}, len(files))
	for i, f := range files {
		var errBefore, errAfter error
		p := &parsed[i]
		p.before, errBefore = RawDocuments(f.Before)
		p.after, errAfter = RawDocuments(f.After)
		// An unreadable document may be a Secret, so it is left out.
		p.isSensitive = errBefore != nil || errAfter != nil || slices.ContainsFunc(slices.Concat(p.before, p.after), mayShowSecret)
		before.add(p.before)
		after.add(p.after)
	}
	out := slices.Clone(files)
	for i, p := range parsed {
		if p.isSensitive {
			out[i] = FileChange{before.mask(p.before, after, "*** (before)"), after.mask(p.after, before, "*** (after)")}
		}
	}
	return out
}

// commentedSecret matches a Secret that has been commented out.
var commentedSecret = regexp.MustCompile(`(?m)^[ \t]*#.*\bkind:[ \t"']*Secret\b`)

func mayShowSecret(d RawDocument) bool { return d.Kind == KindSecret || commentedSecret.Match(d.text) }

// secretKey identifies a confidential value. It is the same for data and stringData, so a key can move between them.
type secretKey struct{ namespace, name, key string }

// secretTexts has the decoded values of one side of a change. A key has several if a Secret is defined twice, as by a Helm hook.
type secretTexts map[secretKey][]string

func (s secretTexts) add(parts []RawDocument) {
	for i := range parts {
		parts[i].eachSecretValue(func(key secretKey, text string, _ func(string)) { s[key] = append(s[key], text) })
	}
}

// mask overwrites the confidential values of parts, and serializes them. changed replaces a value that differs on the other side.
func (s secretTexts) mask(parts []RawDocument, other secretTexts, changed string) (out []byte) {
	for _, d := range parts {
		if mayShowSecret(d) {
			d.text = nil // comments may have values too
		}
		d.eachSecretValue(func(key secretKey, _ string, set func(string)) {
			if texts, found := other[key]; found && !slices.Equal(texts, s[key]) {
				set(changed)
			} else {
				set("***")
			}
		})
		text, ok := d.document()
		if !ok {
			text = fmt.Appendf(nil, "---\n# %s %q is not a valid Kubernetes object\n", d.Kind, d.Name)
		}
		out = append(out, text...)
	}
	return out
}

// eachSecretValue visits the confidential values of a Secret. Those include unknown fields, because an installed file may misspell
// stringData, and the annotation in which kubectl apply repeats the object.
func (d *RawDocument) eachSecretValue(visit func(key secretKey, text string, set func(string))) {
	if d.Kind != KindSecret {
		return
	}
	visitField := func(in map[string]any, key string, isEncoded bool) {
		text := fmt.Sprint(in[key])
		if decoded, err := base64.StdEncoding.DecodeString(text); isEncoded && err == nil {
			text = string(decoded)
		}
		visit(secretKey{cmp.Or(d.Namespace, corev1.NamespaceDefault), d.Name, key}, text, func(mask string) { in[key] = mask })
	}
	for _, field := range slices.Sorted(maps.Keys(d.value)) {
		values, isMap := d.value[field].(map[string]any)
		switch {
		case field == "metadata":
			if annotations, _ := values["annotations"].(map[string]any); annotations[corev1.LastAppliedConfigAnnotation] != nil {
				visitField(annotations, corev1.LastAppliedConfigAnnotation, false)
			}
		case isMap:
			for key := range values {
				visitField(values, key, field == "data")
			}
		case d.value[field] != nil && !slices.Contains([]string{"apiVersion", "kind", "type", "immutable"}, field):
			visitField(d.value, field, false)
		}
	}
}
