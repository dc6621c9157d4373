package source

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/sets"

	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
)

// dataBytesMax limits the keys and values of all ConfigMaps and Secrets of a source, which the agent holds in memory several
// times. Unlike workloadBudget, it applies before content is stored, so that a rejected object occupies no memory.
const dataBytesMax = 100_000_000

// dataOf returns the size of a ConfigMap or Secret and its largest field, and zero for any other object.
func dataOf(o runtime.Object) (bytes int, field string) {
	var data, other int
	switch o := o.(type) {
	case *corev1.ConfigMap:
		data, other, field = mapBytes(o.Data), mapBytes(o.BinaryData), "binaryData"
	case *corev1.Secret:
		data, other, field = mapBytes(o.Data), mapBytes(o.StringData), "stringData"
	}
	if data >= other {
		field = "data"
	}
	return data + other, field
}

func mapBytes[V string | []byte](m map[string]V) (n int) {
	for key, value := range m {
		n += len(key) + len(value)
	}
	return n
}

// dataSizes are the sizes of ConfigMaps and Secrets. An object with several definitions counts once, with the largest.
type dataSizes map[id]int

func dataSizesOf(items []item) dataSizes {
	sizes := dataSizes{}
	for _, it := range items {
		if n, _ := dataOf(it.value); n > 0 {
			sizes[it.id] = max(sizes[it.id], n)
		}
	}
	return sizes
}

func (o *origin) dataSizes() dataSizes {
	return dataSizesOf(slices.AppendSeq(slices.Clone(o.upgradeHooks), maps.Values(o.items)))
}

// dataSize returns the size of the largest definition of an object outside one origin.
func (s *lastGoodStore) dataSize(i id, except string) (largest int) {
	for _, name := range s.definedIn[i] {
		if name != except {
			n, _ := dataOf(s.origins[name].items[i].value)
			largest = max(largest, n)
		}
	}
	return largest
}

// dataGrowth returns the change of the total if an origin gets other ConfigMaps and Secrets.
func (s *lastGoodStore) dataGrowth(name string, next dataSizes) (growth int) {
	before := s.origin(name).dataSizes()
	for i := range sets.KeySet(before).Union(sets.KeySet(next)) {
		elsewhere := s.dataSize(i, name)
		growth += max(next[i], elsewhere) - max(before[i], elsewhere)
	}
	return growth
}

// dataFits allows any change that does not raise the total, because an earlier nodelet version may have stored more than the limit.
func (s *lastGoodStore) dataFits(name string, next dataSizes) bool {
	growth := s.dataGrowth(name, next)
	return growth <= 0 || s.dataBytes+growth <= s.dataBytesMax
}

// rejectExcessData marks the new and grown ConfigMaps and Secrets of content as broken, and drops them, if they exceed the
// limit. It then returns the sizes that content needs, and otherwise nil.
func (s *lastGoodStore) rejectExcessData(name string, content *parsedManifest) dataSizes {
	sizes := dataSizesOf(slices.Concat(content.items, content.upgradeHooks))
	if s.dataFits(name, sizes) {
		return nil
	}
	reject := func(it item) bool {
		if sizes[it.id] <= s.dataSize(it.id, "") {
			return false
		}
		content.broken = append(content.broken, it.id)
		content.report(excessDataProblem(name, it))
		return true
	}
	content.items, content.upgradeHooks = slices.DeleteFunc(content.items, reject), slices.DeleteFunc(content.upgradeHooks, reject)
	return sizes
}

func excessDataProblem(origin string, it item) objects.Problem {
	_, field := dataOf(it.value)
	return objects.Problem{
		Origin: origin, Line: it.line, Object: it.NamespacedName, Kind: it.Kind, Field: field, Reason: reasonTooLarge,
		Message: fmt.Sprintf("%s: cannot accept %s: %s: all ConfigMaps and Secrets together would have more than %d MB; "+
			"remove some, or put large files into an image or a volume", origin, it.id, field, dataBytesMax/1_000_000),
	}
}

// CheckData returns an error if a change of a source's objects raises its ConfigMaps and Secrets above the limit.
func CheckData(before, after []objects.Object) error {
	itemsOf := func(list []objects.Object) (items []item) {
		for _, o := range list {
			items = append(items, item{id: id(objects.RefOf(o)), value: o})
		}
		return items
	}
	old, next := dataSizesOf(itemsOf(before)), dataSizesOf(itemsOf(after))
	if next.total() <= max(dataBytesMax, old.total()) {
		return nil
	}
	items := itemsOf(after)
	grown := slices.IndexFunc(items, func(it item) bool { return next[it.id] > old[it.id] })
	return errors.New(excessDataProblem(pod.Origin(after[grown]), items[grown]).Message)
}

func (d dataSizes) total() (n int) {
	for _, size := range d {
		n += size
	}
	return n
}
