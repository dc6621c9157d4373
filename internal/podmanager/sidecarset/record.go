package sidecarset

import (
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/pod"
)

// Record is what a pod says of the version of a set that it has.
type Record struct {
	UpdateTimestamp string `json:"updateTimestamp"` // RFC 3339
	Hash            string `json:"hash"`
	SidecarSetName  string `json:"sidecarSetName"`
	// SidecarList are the containers that can be upgraded, by the names in the set.
	SidecarList []string `json:"sidecarList"`
	// Revision is the name of the version; it is not part of the record without images.
	Revision string `json:"controllerRevision,omitempty"`
}

// InPlaceState is what a pod says of the newest change of a set.
type InPlaceState struct {
	Revision        string                    `json:"revision"`
	UpdateTimestamp string                    `json:"updateTimestamp"` // RFC 3339
	LastStatuses    map[string]InPlaceImageID `json:"lastContainerStatuses"`
}

// InPlaceImageID is the image that a container had before that change.
type InPlaceImageID struct {
	ImageID string `json:"imageID"`
}

// record writes to the pod what it has of the sets, under the names of OpenKruise.
func (in *injection) record() {
	with, without, working, inPlace := map[string]Record{}, map[string]Record{}, map[string]string{}, map[string]InPlaceState{}
	var injected, standby []string
	for _, p := range in.parts {
		at := p.has.Updated.Wall.UTC().Format(time.RFC3339)
		r := Record{UpdateTimestamp: at, Hash: Hash(p.now), SidecarSetName: p.name, SidecarList: upgradable(p.now)}
		r.Revision = SetRevision(p.has.Revision)
		with[p.name] = r
		r.Hash, r.Revision = HashWithoutImage(p.now), ""
		without[p.name] = r
		injected = append(injected, p.name)
		if len(p.has.LastImages) > 0 {
			inPlace[p.name] = inPlaceState(p.has, at)
		}
		standby = append(standby, in.slots(p.has.Hot, working)...)
	}
	values := map[string]any{AnnotationHash: with, AnnotationHashWithoutImage: without}
	if len(working) > 0 {
		values[AnnotationWorking] = working
	}
	if len(inPlace) > 0 {
		values[AnnotationInPlace] = inPlace
	}
	for _, key := range slices.Sorted(maps.Keys(values)) {
		in.annotate(key, string(kruise.Encode(values[key])))
	}
	slices.Sort(injected)
	in.annotate(AnnotationInjected, strings.Join(injected, ","))
	in.stand(standby)
	in.directHandover()
}

// directHandover writes the orders for the pod's worker.
func (in *injection) directHandover() {
	all := map[string]pod.SlotOverride{}
	for _, p := range in.parts {
		for base, s := range p.has.Hot {
			maps.Copy(all, orders(base, s, p.library.drainSeconds(s)))
		}
	}
	delete(in.out.Annotations, pod.HandoverAnnotation)
	if len(all) > 0 {
		in.annotate(pod.HandoverAnnotation, string(kruise.Encode(all)))
	}
}

func inPlaceState(has pod.Injection, at string) InPlaceState {
	out := InPlaceState{Revision: SetRevision(has.Revision), UpdateTimestamp: at, LastStatuses: map[string]InPlaceImageID{}}
	for name, id := range has.LastImages {
		out.LastStatuses[name] = InPlaceImageID{ImageID: id}
	}
	return out
}

// upgradable returns the names of the containers of a set that stay as long as the pod.
func upgradable(s *kruise.SidecarSet) []string {
	names := []string{}
	for i := range s.Spec.Containers {
		names = append(names, s.Spec.Containers[i].Name)
	}
	for _, c := range s.Spec.InitContainers {
		if kruise.IsNative(c) {
			names = append(names, c.Name)
		}
	}
	slices.Sort(names)
	return names
}

// slots writes what the programs in the slots are told of themselves, and returns the
// containers that do not serve.
func (in *injection) slots(hot map[string]pod.Slots, working map[string]string) (standby []string) {
	for base, s := range hot {
		names := kruise.SlotNames(base)
		working[base] = names[s.Working]
		standby = append(standby, names[1-s.Serving])
		for i, name := range names {
			in.annotate(versionPrefix+name, strconv.FormatInt(s.Slot[i].Version, 10))
			in.annotate(versionAltPrefix+name, strconv.FormatInt(s.Slot[i].Alt, 10))
		}
	}
	return standby
}

// stand adds the containers that do not serve to those that the author of the pod says
// do not count for its readiness.
func (in *injection) stand(standby []string) {
	if len(standby) == 0 {
		return
	}
	slices.Sort(standby)
	if own := in.from.Annotations[pod.StandbyAnnotation]; own != "" {
		standby = append([]string{own}, standby...)
	}
	in.annotate(pod.StandbyAnnotation, strings.Join(standby, ","))
}
