package checkpoint

import (
	"slices"

	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
)

// withDefaults returns the objects of a set with their defaults. It copies only those that are new.
func (s *Store) withDefaults(set objects.Set) []objects.Object {
	before, next := s.defaults[set.Source], make(map[objects.Object]objects.Object, len(set.Objects))
	out := make([]objects.Object, 0, len(set.Objects))
	for _, o := range set.Objects {
		full, ok := before[o]
		if !ok {
			full, ok = apis.DefaultObject(o).(objects.Object)
		}
		if ok {
			next[o], out = full, append(out, full)
		}
	}
	s.defaults[set.Source] = next
	return out
}

// savedSet is the last set that was written to the state file.
type savedSet struct {
	source  string
	objects map[objects.Ref]objects.Object
}

// save writes the objects of a set that changed. Local sources share their keys, so after another one all are compared.
func (s *Store) save(set objects.Set) {
	cluster, list := set.Source == pod.ClusterSource, set.Objects
	if cluster && s.WithholdSecrets {
		list = withheld(list)
	}
	list = objects.Append(objects.Append(slices.Clip(list), set.SidecarSets...), set.Workloads...)
	before, next := s.saved[cluster], savedSet{set.Source, byRef(list)}
	known := before.source == set.Source
	put, drop := map[string]map[string][]byte{}, map[string][]string{}
	for _, kind := range storedKinds() {
		put[kind] = map[string][]byte{}
	}
	for ref, o := range next.objects {
		if !known || before.objects[ref] != o {
			encode(put, []objects.Object{o})
		}
	}
	for ref, o := range before.objects {
		if next.objects[ref] == nil {
			kind, key := storedKey(o)
			drop[kind] = append(drop[kind], key)
		}
	}
	for kind := range put {
		var err error
		if known {
			err = s.disk.Soon().UpdateObjects(kindOf(kind, set.Source), set.Source, put[kind], drop[kind])
		} else {
			err = s.disk.Soon().KeepObjects(kindOf(kind, set.Source), set.Source, put[kind])
		}
		if err != nil {
			klog.ErrorS(err, "Cannot store objects", "kind", kind, "source", set.Source)
			next.source = "" // the next set is compared in full
		}
	}
	s.saved[cluster] = next
}

func byRef(list []objects.Object) map[objects.Ref]objects.Object {
	out := make(map[objects.Ref]objects.Object, len(list))
	for _, o := range list {
		out[objects.Ref{Kind: objects.Kind(apis.KindOf(o)), NamespacedName: pod.KeyOf(o)}] = o
	}
	return out
}
