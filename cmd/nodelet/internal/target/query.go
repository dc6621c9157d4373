// Package target resolves the arguments and flags of a command to pods. It does no I/O: Parse builds a Query, and the
// caller resolves it against the Objects that it fetched from the agent.
package target

import (
	"cmp"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/source/manifests"
)

const (
	kindNode = "Node"
	// kindApplication is the kind of a query that has been resolved to an application. No argument can name it.
	kindApplication = agentapi.KindApplication
)

// Options are the flags that select objects.
type Options struct {
	Namespace, Selector string
	AllNamespaces       bool
	// SidecarSets lets a SidecarSet select its pods. Commands such as stop must not: the set does not own them.
	SidecarSets bool
	// Applications lets a name that no pod has select the pods of that application.
	Applications bool
	// Workloads lets a name that nothing else has select the only workload of that name.
	Workloads bool
	// Dir, if set, adds the custom kinds of the installed manifests.
	Dir *manifests.Dir
}

// Query selects one object by name, or pods by label.
type Query struct {
	// Kind and Name are empty for a list of pods.
	Kind, Name string
	// Namespace is empty if none was given. That means all namespaces for a list, and the default one for a name.
	Namespace string
	// Selector is nil unless one was given.
	Selector labels.Selector
	// KindOmitted means that the argument named no kind.
	KindOmitted bool
	// PreferWorkload resolves KIND/NAME to the workload even if a namespace KIND has a pod NAME.
	PreferWorkload bool

	// ambiguousPodKey is KIND/NAME read as NAMESPACE/POD. It is zero if the argument is unambiguous.
	ambiguousPodKey                      types.NamespacedName
	sidecarSets, applications, workloads bool // see Options
}

// ArgCount returns how many leading arguments name the target: two for KIND NAME, and otherwise at most one.
func ArgCount(args []string) int {
	if len(args) > 1 && (Options{}).KindFor(args[0]) != "" {
		return 2
	}
	return min(len(args), 1)
}

// Parse reads [NAMESPACE/]POD, [NAMESPACE/]KIND/NAME or KIND [NAMESPACE/]NAME, or selects a list of pods if there is no argument.
func Parse(args []string, o Options) (q Query, err error) {
	q.Namespace = o.Namespace
	switch {
	case o.AllNamespaces && o.Namespace != "":
		return q, errors.New("--all-namespaces and --namespace cannot be combined")
	case len(args) > 0 && o.AllNamespaces:
		return q, nameConflict(args, "--all-namespaces")
	case len(args) > 0 && o.Selector != "":
		return q, nameConflict(args, "--selector")
	case ArgCount(args) == 2:
		namespace, name := path.Split(args[1])
		q, err = parseName(namespace+args[0]+"/"+name, o)
		q.ambiguousPodKey = types.NamespacedName{} // a separate kind cannot be a namespace
		return q, err
	case len(args) > 0:
		return parseName(args[0], o)
	case o.Selector != "":
		if q.Selector, err = labels.Parse(o.Selector); err != nil {
			return q, fmt.Errorf("invalid --selector %q: %w", o.Selector, err)
		}
		if q.Selector.Empty() {
			return q, fmt.Errorf("--selector %q is empty", o.Selector)
		}
	}
	return q, nil
}

// nameConflict returns the error for a target that is combined with a flag for lists.
func nameConflict(args []string, flag string) error {
	if ArgCount(args) == 1 && (Options{}).KindFor(args[0]) != "" {
		return fmt.Errorf("the kind %q and %s cannot be combined: omit the kind", args[0], flag)
	}
	return fmt.Errorf("the name %q and %s cannot be combined", args[ArgCount(args)-1], flag)
}

// ParseObjects reads several arguments of Parse, or kubectl's "KIND[,KIND...] NAME...".
func ParseObjects(args []string, o Options) (objects []Query, err error) {
	if len(args) > 1 && !strings.Contains(strings.Join(args, ""), "/") {
		var expanded []string
		for resource := range strings.SplitSeq(args[0], ",") {
			if o.KindFor(resource) == "" {
				return nil, fmt.Errorf("unknown kind %q", resource)
			}
			for _, name := range args[1:] {
				expanded = append(expanded, resource+"/"+name)
			}
		}
		args = expanded
	}
	for _, arg := range args {
		if o.KindFor(arg) != "" {
			return nil, fmt.Errorf("%q is a kind: use KIND NAME or KIND/NAME", arg)
		}
		q, err := parseName(arg, o)
		if err != nil {
			return nil, err
		}
		objects = append(objects, q)
	}
	return objects, nil
}

func parseName(text string, o Options) (Query, error) {
	parts := strings.Split(text, "/")
	if len(parts) > 3 || slices.Contains(parts, "") {
		return Query{}, fmt.Errorf("%q is not a name: use POD or KIND/NAME, optionally after NAMESPACE/", text)
	}
	q := Query{Name: parts[len(parts)-1], Namespace: o.Namespace, sidecarSets: o.SidecarSets}
	if len(parts) > 1 {
		q.Kind = o.KindFor(parts[len(parts)-2])
	}
	switch {
	case len(parts) == 3 && q.Kind == "":
		return q, fmt.Errorf("unknown kind %q in %q", parts[1], text)
	case len(parts) == 2 && q.Kind != "":
		if o.Namespace == "" || o.Namespace == parts[0] {
			q.ambiguousPodKey = types.NamespacedName{Namespace: parts[0], Name: q.Name}
		}
	case len(parts) > 1:
		if q.Namespace = parts[0]; o.Namespace != "" && o.Namespace != q.Namespace {
			return q, fmt.Errorf("the namespace of %s conflicts with --namespace %s", text, o.Namespace)
		}
	}
	if q.Kind == "" {
		q.Kind, q.KindOmitted, q.applications, q.workloads = apis.KindPod, true, o.Applications, o.Workloads
	}
	return q, nil
}

// KindFor returns the kind for a resource name or short name, such as "deploy", or "" if it is unknown.
func (o Options) KindFor(resource string) string {
	kind := cmp.Or(o.Dir, new(manifests.Dir)).ResolveKind(resource)
	if kind == "" && slices.Contains([]string{"node", "nodes", "no"}, strings.ToLower(resource)) {
		return kindNode
	}
	return kind
}

// Key returns the namespace and name of the object that the query names.
func (q Query) Key() types.NamespacedName {
	return types.NamespacedName{Namespace: cmp.Or(q.Namespace, metav1.NamespaceDefault), Name: q.Name}
}

// IsPod reports whether the query names a single pod.
func (q Query) IsPod() bool { return q.Kind == apis.KindPod }

// IsApplication reports whether the query has been resolved to an application.
func (q Query) IsApplication() bool { return q.Kind == kindApplication }

// HasOtherMeanings reports whether the query is a name that can be resolved to an application or a workload.
func (q Query) HasOtherMeanings() bool { return q.applications || q.workloads }

// WithWorkloads returns the query as if it had been parsed with [Options.Workloads].
func (q Query) WithWorkloads() Query {
	q.workloads = q.KindOmitted
	return q
}

// IsWorkload reports whether the query names a workload.
func (q Query) IsWorkload() bool { return apis.WorkloadKind(q.Kind) != "" }

// IsSidecarSet reports whether the query names a SidecarSet, and the command accepts one.
func (q Query) IsSidecarSet() bool { return q.sidecarSets && q.Kind == apis.KindSidecarSet }

// CanHavePods reports whether the query is a list, or names a pod, a workload, a SidecarSet or a Service.
func (q Query) CanHavePods() bool {
	return q.Kind == "" || q.IsPod() || q.IsWorkload() || q.IsSidecarSet() || q.Kind == apis.KindService
}

// IsNode reports whether the query names the node.
func (q Query) IsNode() bool { return q.Kind == kindNode }

// String returns KIND/NAME, or the selector.
func (q Query) String() string {
	if q.Selector != nil {
		return "-l " + q.Selector.String()
	}
	return strings.ToLower(q.Kind) + "/" + q.Name
}

// HasRollout reports whether rollout status can wait for the objects of a kind.
func HasRollout(kind string) bool {
	return kind == apis.KindPod || kind == apis.KindSidecarSet || slices.Contains(apps.Kinds(), kind)
}
