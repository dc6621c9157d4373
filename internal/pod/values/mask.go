package values

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// SecretVariablesAnnotation is the container annotation that holds the result of [SecretVariables].
const SecretVariablesAnnotation = "nodelet.dev/secret-variables"

// SecretVariables returns the names of a container's variables that come from Secrets. They are joined by "=", which no
// name contains.
func SecretVariables(p *corev1.Pod, c *corev1.Container, objects Objects) string {
	var names []string
	for _, ref := range VariableReferences(c) {
		switch {
		case ref.Kind != KindSecret:
		case len(ref.Items) > 0:
			names = append(names, ref.Variable)
		default:
			data, _, _ := DataOf(ForContainer(p, c.Name, objects), KindSecret, pod.RefKey(p, ref.Name))
			for _, key := range slices.Sorted(maps.Keys(data)) {
				names = append(names, ref.Variable+key)
			}
		}
	}
	return strings.Join(names, "=")
}

// maskedBytesMin is the length from which a value is masked wherever it occurs. Shorter ones, such as 1 or "file", occur in
// any message by chance, so they are masked only as a whole quoted string.
const maskedBytesMin = 6

// MaskSecrets replaces the values of the secretVariables in a message. env has the form NAME=VALUE.
func MaskSecrets(message, secretVariables string, env []string) string {
	const mask = "xxxxx"
	escape := func(s string) string {
		quoted := strconv.Quote(s)
		return quoted[1 : len(quoted)-1]
	}
	names, masks := strings.Split(secretVariables, "="), map[string]string{}
	for _, variable := range env {
		name, value, _ := strings.Cut(variable, "=")
		switch trimmed := strings.TrimSpace(value); {
		case trimmed == "" || !slices.Contains(names, name):
		case len(trimmed) < maskedBytesMin:
			masks[strconv.Quote(value)], masks["`"+value+"`"] = `"`+mask+`"`, "`"+mask+"`" // as runc and crun quote
		default:
			masks[trimmed], masks[escape(trimmed)], masks[escape(escape(trimmed))] = mask, mask, mask // errors quote other errors
		}
	}
	var pairs []string
	longestFirst := func(a, b string) int { return cmp.Compare(len(b), len(a)) } // one value may begin with another
	for _, form := range slices.SortedFunc(maps.Keys(masks), longestFirst) {
		pairs = append(pairs, form, masks[form])
	}
	return strings.NewReplacer(pairs...).Replace(message)
}
