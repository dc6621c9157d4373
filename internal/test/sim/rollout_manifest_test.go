package sim

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
)

// desiredSet is the desired state of a SidecarSet.
type desiredSet struct {
	name, label string
	removed     bool
	containers  []desiredSidecar
	strategy    kruise.UpdateStrategy
	annotations map[string]string

	removedContainers []string
	// generation counts the delivered changes of the containers. Only rollouts.delivered has it.
	generation int
}

// desiredSidecar is a SidecarSet container. Its image name determines whether it can be pulled and becomes ready.
type desiredSidecar struct {
	corev1.Container

	hot, native bool
}

func (s *desiredSet) manifest() *kruise.SidecarSet {
	set := &kruise.SidecarSet{Name: s.name, Annotations: maps.Clone(s.annotations)}
	set.Annotations[pod.SourceAnnotation] = objects.FileSource
	set.Spec.Selector = &metav1.LabelSelector{MatchLabels: map[string]string{s.label: "yes"}}
	set.Spec.UpdateStrategy = s.strategy
	for _, c := range s.containers {
		one := kruise.Container{Container: *c.DeepCopy()}
		if c.hot {
			one.UpgradeStrategy = kruise.UpgradeStrategy{UpgradeType: kruise.HotUpgrade, HotUpgradeEmptyImage: emptyImage}
		}
		if c.native {
			set.Spec.InitContainers = append(set.Spec.InitContainers, one)
		} else {
			set.Spec.Containers = append(set.Spec.Containers, one)
		}
	}
	return kruise.WithDefaults(set)
}

// injects reports whether a container or slot of a pod belongs to the set, in any of its versions.
func (s *desiredSet) injects(container string) bool {
	name := sidecarName(container)
	return slices.Contains(s.removedContainers, name) || slices.ContainsFunc(s.containers, func(c desiredSidecar) bool { return c.Name == name })
}

// maxUnavailable returns how many of n pods the rollout may make unavailable.
func (s *desiredSet) maxUnavailable(n int) int {
	if s.strategy.MaxUnavailable == nil {
		return 1
	}
	return scaled(s.strategy.MaxUnavailable, n)
}

func (s *desiredSet) minReady() time.Duration {
	return mustDuration(cmp.Or(s.annotations[kruise.AnnotationMinReady], "0") + "s")
}

// partition returns how many of n pods must keep an old version.
func (s *desiredSet) partition(n int) int {
	if s.strategy.Partition == nil {
		return 0
	}
	return scaled(s.strategy.Partition, n)
}

// scaled resolves a number, or a percentage of n that is rounded up.
func scaled(v *intstr.IntOrString, n int) int {
	out, err := intstr.GetScaledValueFromIntOrPercent(v, n, true)
	if err != nil {
		panic(err)
	}
	return out
}

func (s *desiredSet) clone() *desiredSet {
	out := *s
	out.containers, out.annotations = slices.Clone(s.containers), maps.Clone(s.annotations)
	return &out
}

// String returns a one-line summary.
func (s *desiredSet) String() string {
	var b strings.Builder
	if s.removed {
		b.WriteString("deleted: ")
	}
	for _, c := range s.containers {
		kind := ""
		if c.hot {
			kind = " hot"
		}
		b.WriteString(c.Name + "(" + c.Image + " " + strings.Join(c.Args, ",") + kind + ") ")
	}
	u := s.strategy
	if u.MaxUnavailable != nil {
		b.WriteString("maxUnavailable=" + u.MaxUnavailable.String() + " ")
	}
	if u.Partition != nil {
		b.WriteString("partition=" + u.Partition.String() + " ")
	}
	if u.Selector != nil {
		b.WriteString("selector ")
	}
	if u.Paused {
		b.WriteString("paused ")
	}
	b.WriteString(string(u.Type))
	for _, key := range sortedKeys(s.annotations) {
		b.WriteString(" " + strings.TrimPrefix(key, "nodelet.dev/") + "=" + s.annotations[key])
	}
	return b.String()
}

func sameContainers(a, b *desiredSet) bool {
	return slices.EqualFunc(a.containers, b.containers, func(x, y desiredSidecar) bool {
		return x.Image == y.Image && sameExceptImage(x, y)
	})
}

// changesImmutableFields reports whether the SidecarSet's update scope forbids an update from an earlier manifest.
func (s *desiredSet) changesImmutableFields(from *desiredSet) bool {
	if s.annotations[kruise.AnnotationUpdateScope] == kruise.ScopeContainer {
		return slices.ContainsFunc(s.containers, func(c desiredSidecar) bool {
			return slices.ContainsFunc(from.containers, func(old desiredSidecar) bool { return old.Name == c.Name && old.hot != c.hot })
		})
	}
	return !slices.EqualFunc(from.containers, s.containers, sameExceptImage)
}

// sameExceptImage compares the fields of a sidecar that the user edits, other than the image.
func sameExceptImage(a, b desiredSidecar) bool {
	return a.Name == b.Name && a.hot == b.hot && slices.Equal(a.Args, b.Args)
}

// hasRemovedContainer reports whether a pod still has a container that the user removed from the SidecarSet.
func (s *desiredSet) hasRemovedContainer(p *corev1.Pod) bool {
	for c := range pod.Containers(&p.Spec) {
		if slices.Contains(s.removedContainers, sidecarName(c.Name)) {
			return true
		}
	}
	return false
}
