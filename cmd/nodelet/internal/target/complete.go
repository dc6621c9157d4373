package target

import (
	"cmp"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Complete returns the shell completions for objects, given the earlier arguments and the typed prefix. The shell drops
// those that do not match the prefix, so they use the same spelling of the kind, such as deploy/ or svc/.
func (o Options) Complete(objects []Query, args []string, prefix string) (names []string) {
	var kindArg string
	if len(args) > 0 {
		kindArg = o.KindFor(args[0])
	}
	typed := strings.Split(prefix, "/")
	typed = typed[:len(typed)-1]
	for _, q := range objects {
		if kindArg != "" && q.Kind != kindArg {
			continue
		}
		name := q.Name
		if len(typed) > 0 && o.KindFor(typed[len(typed)-1]) == q.Kind {
			name = typed[len(typed)-1] + "/" + name
		} else if kindArg == "" && !q.IsPod() {
			name = q.String()
		}
		if qualifier, ok := o.qualifier(q.Namespace, prefix); ok {
			names = append(names, qualifier+name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// qualifier returns the NAMESPACE/ that an object's name needs, if any. It returns false if --namespace excludes the object.
func (o Options) qualifier(namespace, prefix string) (string, bool) {
	if namespace == "" || namespace == cmp.Or(o.Namespace, metav1.NamespaceDefault) && !strings.HasPrefix(prefix, namespace+"/") {
		return "", true
	}
	return namespace + "/", o.Namespace == "" || o.Namespace == namespace
}
