package manifests

import (
	"fmt"
	"slices"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/objects"
)

// pinInstallHooks follows Helm on an upgrade: install-only hooks keep their installed version, and objects that Helm
// would not delete are added to the input. The result is written to the file, so it does not depend on the agent's
// state.
func (a *applier) pinInstallHooks(plan *Plan) error {
	a.inputs = slices.Clone(a.inputs)
	for i, in := range a.inputs {
		installed := filter(a.dir.files, func(f *Manifest) bool { return a.isApp(f) || len(f.reconciled) > 0 && in.isVersionOf(f) })
		documents, ignored := a.upgradeDocuments(in, installed)
		survivors, kept := a.survivors(in, installed)
		if len(ignored)+len(kept) == 0 {
			continue
		}
		pinned, err := join(in.name, append(documents, survivors...))
		if err != nil {
			return err
		}
		if err := pinned.err(); err != nil {
			return err
		}
		a.inputs[i] = pinned
		if len(kept) > 0 {
			plan.Notes = append(plan.Notes, fmt.Sprintf(
				"%s: kept as a Helm hook or by helm.sh/resource-policy: %s; nodelet delete removes such an object", in.name, formatRefs(kept)))
		}
		if len(ignored) == 0 {
			continue
		}
		plan.Notes = append(plan.Notes, fmt.Sprintf(
			"%s: Helm install hooks do not run or change at an upgrade: %s; to install again, delete the application first",
			in.name, formatRefs(ignored)))
	}
	return a.index(plan)
}

// upgradeDocuments returns the YAML documents to install for an input, and the hooks whose addition or change is ignored.
func (a *applier) upgradeDocuments(in *Manifest, installed []*Manifest) (documents []apis.RawDocument, ignored []Ref) {
	upgraded := slices.ContainsFunc(installed, func(f *Manifest) bool { return upgrades(in, f) && !a.dropsFailedHook(in, f) })
	for _, p := range in.documents {
		if ref := refOfDocument(&p); apis.IsInstallHook(p.Annotations()) && !isHookCopy(&p, in.byRef[ref]) {
			switch old, valid := installedDocument(installed, ref); {
			case old == nil && upgraded:
				ignored = append(ignored, ref)
				continue
			case valid && !old.Equal(&p) && !a.mayRetry(ref):
				p, ignored = *old, append(ignored, ref)
			}
		}
		documents = append(documents, p)
	}
	return documents, ignored
}

// isHookCopy reports whether a document is a hook that is unused, because other is the regular object of the same name.
func isHookCopy(p, other *apis.RawDocument) bool {
	return other != nil && apis.YieldsToRegular(p.Kind, p.Annotations()) && !apis.IsHook(other.Annotations())
}

// dropsFailedHook reports whether an input retries a failed install with a hook of another name.
func (a *applier) dropsFailedHook(in, f *Manifest) bool {
	return slices.ContainsFunc(f.refs, func(r Ref) bool {
		return !in.has(r) && apis.IsInstallHook(f.byRef[r].Annotations()) && a.mayRetry(r)
	})
}

// survivors returns the objects of the application that the input lacks, but that Helm would not delete.
func (a *applier) survivors(in *Manifest, installed []*Manifest) (documents []apis.RawDocument, refs []Ref) {
	for _, f := range filter(installed, func(f *Manifest) bool { return a.isApp(f) && upgrades(in, f) }) {
		for _, p := range f.documents {
			ref := refOfDocument(&p)
			if !in.has(ref) && apis.SurvivesUpgrade(p.Kind, p.Annotations()) && !isHookCopy(&p, f.byRef[ref]) && !a.mayRetry(ref) {
				documents, refs = append(documents, p), append(refs, ref)
			}
		}
	}
	return documents, refs
}

// upgrades reports whether replacing a file is an upgrade. Moving an application to another namespace is an install, and
// so is replacing a file that runs nothing, such as the CustomResourceDefinitions of a chart.
func upgrades(in, f *Manifest) bool { return len(f.reconciled) > 0 && !inOtherNamespaces(in, f) }

func (a *applier) mayRetry(hook Ref) bool {
	return a.App != "" && a.IsHookFailing != nil && a.IsHookFailing(hook)
}

// installedDocument finds an object, ignoring an upgrade hook of the same name.
func installedDocument(files []*Manifest, ref Ref) (part *apis.RawDocument, valid bool) {
	for _, f := range files {
		for i := range f.documents {
			if p := &f.documents[i]; refOfDocument(p) == ref && apis.IsInstalled(p.Annotations()) && !isHookCopy(p, f.byRef[ref]) {
				return p, !f.isReconciled(ref) || f.reconciled[ref] != nil
			}
		}
	}
	return nil, false
}

// noteLoneHooks adds a note for each input whose hooks have no workload to precede.
func (a *applier) noteLoneHooks(plan *Plan) {
	isHook := func(o objects.Object) bool { return apis.IsHook(o.GetAnnotations()) }
	for _, in := range a.inputs {
		workloads := filter(slices.Concat(in.Objects, in.UpgradeHooks), isWorkload)
		if len(workloads) > 0 && len(filter(workloads, isHook)) == len(workloads) {
			plan.Notes = append(plan.Notes, in.name+
				": Helm hooks concern only the workloads of their own file, and this one has none; --name joins all inputs in one file")
		}
	}
}
