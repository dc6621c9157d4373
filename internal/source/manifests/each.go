package manifests

// EachObject calls visit for every object in the directory. The namespace is empty for a cluster-scoped kind.
func (d *Dir) EachObject(visit func(kind, namespace, name string)) {
	for _, f := range d.files {
		for _, ref := range f.refs {
			visit(ref.kind, ref.namespace, ref.name)
		}
	}
}
