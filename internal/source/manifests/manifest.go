package manifests

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"k8s.io/apimachinery/pkg/runtime/schema"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/source"
)

// Manifest is a parsed manifest: one that is being applied, or a file in the manifest directory.
type Manifest struct {
	source.Manifest

	name         string // the path, for a file in the manifest directory
	hasFailed    bool   // see failedMark
	documents    []apis.RawDocument
	documentsErr error // why documents is incomplete
	refs         []Ref // all objects, in order
	byRef        map[Ref]*apis.RawDocument
	secrets      map[Ref][]apis.RawDocument // also those that share a name
	markedKeys   func() []source.SecretKey
	withClaims   func() []objects.Object // the claims, and the objects that mount one
	// reconciled are the objects that the agent acts on. An invalid one is nil: its last good version may be running.
	// Namespaces are left out, because several files may have the same one.
	reconciled map[Ref]objects.Object
}

func parse(name string, data []byte) *Manifest { return newManifest(name, source.Parse(name, data)) }

func newManifest(name string, parsed source.Manifest) *Manifest {
	m := &Manifest{Manifest: parsed, name: name, byRef: map[Ref]*apis.RawDocument{}, reconciled: map[Ref]objects.Object{}}
	m.documents, m.documentsErr = apis.RawDocuments(m.Data)
	m.secrets = map[Ref][]apis.RawDocument{}
	m.markedKeys = sync.OnceValue(func() []source.SecretKey { return source.MarkedKeys(m.Data, m.documents) })
	m.withClaims = sync.OnceValue(func() []objects.Object {
		return filter(m.Objects, func(o objects.Object) bool { return objects.HasClaims([]objects.Object{o}) })
	})
	for i := range m.documents {
		ref := refOfDocument(&m.documents[i])
		if ref.Kind == apis.KindSecret {
			m.secrets[ref] = append(m.secrets[ref], m.documents[i])
		}
		if ref.Kind != "" && !m.has(ref) {
			m.refs, m.byRef[ref] = append(m.refs, ref), &m.documents[i]
		} else if m.has(ref) && isHookCopy(m.byRef[ref], &m.documents[i]) {
			m.byRef[ref] = &m.documents[i]
		}
	}
	for _, p := range m.Errors() {
		if p.Object.Name != "" {
			m.reconciled[NewRef(p.Kind, p.Object.Namespace, p.Object.Name)] = nil
		}
	}
	for _, o := range slices.Concat(m.Objects, m.UpgradeHooks) {
		m.reconciled[refOf(o)] = o
	}
	maps.DeleteFunc(m.reconciled, func(r Ref, _ objects.Object) bool { return r.Kind == apis.KindNamespace })
	return m
}

func (m *Manifest) hasEffect(ref Ref) bool {
	return m.isReconciled(ref) ||
		ref.Kind == apis.KindNamespace && slices.ContainsFunc(m.Objects, func(o objects.Object) bool { return refOf(o) == ref })
}

func (m *Manifest) isServedByAPI(ref Ref) bool {
	kind, _, _ := strings.Cut(ref.Kind, ".")
	return !m.isReconciled(ref) &&
		apis.CanWorkStandalone(schema.GroupKind{Group: m.byRef[ref].Group, Kind: kind}) &&
		slices.ContainsFunc(m.StoredOnly, func(o objects.Object) bool { return o.GetName() == ref.Name })
}

// Unsupported returns an error for each OpenKruise object that nodelet does not run. Waiting for one cannot succeed.
func Unsupported(inputs []*Manifest) (err error) {
	for _, in := range inputs {
		for _, ref := range in.refs {
			if advice := apis.KruiseAdvice(in.byRef[ref].Group, ref.Kind); advice != "" {
				err = errors.Join(err, fmt.Errorf("cannot wait for %s: %s", ref, advice))
			}
		}
	}
	return err
}

func (m *Manifest) has(ref Ref) bool { return m.byRef[ref] != nil }

func (m *Manifest) isReconciled(ref Ref) bool {
	_, ok := m.reconciled[ref]
	return ok
}

// err returns all errors of the manifest.
func (m *Manifest) err() error {
	var errs []error
	for _, p := range m.Errors() {
		errs = append(errs, errors.New(p.Message))
	}
	if len(errs) == 0 && m.documentsErr != nil {
		return fmt.Errorf("%s: %w", m.name, m.documentsErr)
	}
	return errors.Join(errs...)
}

// firstErrorExcept returns the first error that is not confined to an object for which named is true. The objects of a file
// with such an error are unknown: a duplicate field, for example, can be a second object whose "---" is missing.
func (m *Manifest) firstErrorExcept(named func(Ref) bool) error {
	for _, p := range m.Errors() {
		confined := slices.Contains([]string{"Invalid", "Unsupported", "UnknownField", "Type"}, p.Reason) && p.Object.Name != ""
		if !confined || !named(NewRef(p.Kind, p.Object.Namespace, p.Object.Name)) {
			return errors.New(p.Message)
		}
	}
	return m.documentsErr
}

// identifyingRefs returns the objects by which a manifest is recognised when it is applied again. Different applications often
// repeat a Namespace or a ClusterRole, so those count only if there is nothing more specific.
func (m *Manifest) identifyingRefs() []Ref {
	refs := filter(m.refs, m.isReconciled)
	if len(refs) == 0 {
		refs = filter(m.refs, func(r Ref) bool { return r.Kind != apis.KindNamespace })
	}
	if len(refs) == 0 {
		return m.refs
	}
	return refs
}

// isVersionOf reports whether m, which is being applied, is another version of the existing file f, or of a part of it.
func (m *Manifest) isVersionOf(f *Manifest) bool {
	if len(m.reconciled)+len(f.reconciled) > 0 {
		return slices.ContainsFunc(m.refs, func(r Ref) bool { return m.isReconciled(r) && f.isReconciled(r) })
	}
	return slices.ContainsFunc(m.identifyingRefs(), f.has) && slices.ContainsFunc(f.identifyingRefs(), m.has)
}

func filter[T any](all []T, keep func(T) bool) []T {
	return slices.DeleteFunc(slices.Clone(all), func(v T) bool { return !keep(v) })
}

// Load parses and validates an input to apply. A namespace other than "" is written into the objects that have none,
// and an object of another namespace is an error, as with kubectl.
func Load(name string, data []byte, namespace string) (*Manifest, error) {
	m, err := LoadApp(name, data, namespace)
	if err != nil {
		return nil, err
	}
	return m, m.checkNamespace(namespace)
}

// LoadApp is Load for a named application, whose objects may be in other namespaces, as with Helm.
func LoadApp(name string, data []byte, namespace string) (*Manifest, error) {
	m := parse(name, data) // before any rewriting, so that errors have the user's line numbers
	if err := m.err(); err != nil {
		return nil, err
	}
	rewritten, err := m.inNamespace(namespace)
	if err != nil {
		return nil, err
	}
	if len(rewritten.Ratcheted) == len(m.Ratcheted) { // Apply reports these errors
		for i, r := range m.Ratcheted {
			rewritten.Ratcheted[i].Errors = r.Errors
		}
	}
	return rewritten, rewritten.err()
}

// LoadForDelete parses an input to delete. Its objects need not be valid, but each must be identifiable.
func LoadForDelete(name string, data []byte, namespace string) (*Manifest, error) {
	m := parse(name, data)
	if err := cmp.Or(m.firstErrorExcept(m.has), m.checkNamespace(namespace)); err != nil {
		return nil, err
	}
	return m.inNamespace(namespace)
}

func (m *Manifest) checkNamespace(namespace string) error {
	for _, p := range m.documents {
		if namespace != "" && p.Namespace != "" && p.Namespace != namespace && m.namespaced(&p) && !clusterScoped(p.Kind) {
			return fmt.Errorf("%s: the namespace %q of %s %q does not match --namespace %q", m.name, p.Namespace, p.Kind, p.Name, namespace)
		}
	}
	return nil
}

// namespaced reports whether -n applies to a document. A custom kind that is defined elsewhere is assumed to be namespaced;
// if it is not, the API ignores the namespace.
func (m *Manifest) namespaced(p *apis.RawDocument) bool {
	kind, _, _ := strings.Cut(p.Kind, ".")
	for _, o := range m.StoredOnly { // stored but not reconciled
		if crd, ok := o.(*apis.StoredOnlyObject); ok && crd.Defines != nil &&
			crd.Defines.GroupKind == (schema.GroupKind{Group: p.Group, Kind: kind}) {
			return !crd.Defines.ClusterScoped
		}
	}
	custom := apis.IsCustomGroup(p.Group) && !strings.HasSuffix(p.Group, ".k8s.io") && !apis.IsClusterScoped(p.Kind)
	return p.Kind != "" && (custom || !clusterScoped(p.Kind))
}

// namespaces returns the sorted namespaces of the reconciled objects.
func (m *Manifest) namespaces() (names []string) {
	for ref := range m.reconciled {
		if ref.Namespace != "" {
			names = append(names, ref.Namespace)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// equivalent reports whether two manifests have the same objects, however they are formatted and ordered.
func (m *Manifest) equivalent(other *Manifest) bool {
	return len(m.refs) == len(other.refs) && !slices.ContainsFunc(m.refs, func(r Ref) bool {
		a, b := m.reconciled[r], other.reconciled[r]
		if a != nil && b != nil {
			return !equalIgnoringOrigin(a, b)
		}
		return !other.has(r) || !m.byRef[r].Equal(other.byRef[r])
	})
}

func (m *Manifest) inNamespace(namespace string) (*Manifest, error) {
	if len(m.refs) == 0 {
		return nil, fmt.Errorf("cannot find any object in %s", m.name)
	}
	changed := false
	for i := range m.documents {
		if p := &m.documents[i]; namespace != "" && p.Namespace == "" && m.namespaced(p) {
			if err := p.SetNamespace(namespace); err != nil {
				return nil, fmt.Errorf("%s: %w", m.name, err)
			}
			changed = true
		}
	}
	if !changed {
		return m, nil
	}
	return join(m.name, m.documents)
}

func join(name string, documents []apis.RawDocument) (*Manifest, error) {
	data, err := apis.Join(documents)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	if len(data) > source.BytesMax {
		return nil, fmt.Errorf("cannot write %s: it would be larger than %d MiB", name, source.BytesMax>>20)
	}
	return parse(name, data), nil
}

// withComment returns a copy of the manifest that starts with a comment, which must end with a newline.
func (m *Manifest) withComment(comment string) (*Manifest, error) {
	text, err := apis.Join(m.documents) // not m.Data, because no comment may precede a byte order mark
	if err != nil {
		return nil, fmt.Errorf("%s: %w", m.name, err)
	}
	return parse(m.name, slices.Concat([]byte(comment), text)), nil
}
