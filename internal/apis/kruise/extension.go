package kruise

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/pod"
)

// SidecarSet annotations that enable extensions to OpenKruise. None affects a hash; AnnotationStandbyOverrides is part of
// a revision, as volumes are.
const (
	// AnnotationUpdateScope is Image, as in OpenKruise, or Container, which updates every field of a sidecar in
	// running pods, including native sidecars.
	AnnotationUpdateScope = "nodelet.dev/update-scope"
	// AnnotationExistingPods is Ignore or Inject, which also injects into running pods.
	AnnotationExistingPods = "nodelet.dev/existing-pods"
	// AnnotationOnDelete is Keep or Remove. It applies to a pod's sidecars when the set is deleted or no longer matches.
	AnnotationOnDelete = "nodelet.dev/on-delete"
	// AnnotationMinReady is how long a pod must be ready to count as available, and AnnotationDeadline how long it may
	// take to become ready. Both are in seconds.
	AnnotationMinReady = "nodelet.dev/min-ready-seconds"
	AnnotationDeadline = "nodelet.dev/progress-deadline-seconds"
	// AnnotationDrain is the termination grace period, in seconds, of the old container in a hot upgrade. It defaults
	// to the pod's.
	AnnotationDrain = "nodelet.dev/drain-seconds"
	// AnnotationOnFailure is Hold or Rollback. Unlike the others, its absence equals neither value.
	AnnotationOnFailure = pod.OnFailureAnnotation
	// AnnotationPreGate and AnnotationPostGate are label selectors. A pod is not updated until it matches the first,
	// and then counts as unavailable until it matches the second.
	AnnotationPreGate  = "nodelet.dev/pre-update-gate"
	AnnotationPostGate = "nodelet.dev/post-update-gate"
	// AnnotationStandbyOverrides is a JSON object that maps container names to an [StandbyOverrides].
	AnnotationStandbyOverrides = "nodelet.dev/empty-slot"
)

// The values of these annotations.
const (
	ScopeImage     = "Image"
	ScopeContainer = "Container"
	PodsIgnore     = "Ignore"
	PodsInject     = "Inject"
	DeleteKeep     = "Keep"
	DeleteRemove   = "Remove"
	FailHold       = apps.OnFailureHold
	FailRollback   = apps.OnFailureRollback
)

// deadlineDefault is the default progress deadline, the same as for Deployments.
const deadlineDefault = 600 * time.Second

// StandbyOverrides overrides fields of the idle container of a hot-upgrade pair, which runs hotUpgradeEmptyImage. It
// replaces all probes, so an omitted probe is removed.
type StandbyOverrides struct {
	Resources      *corev1.ResourceRequirements `json:"resources,omitempty"`
	StartupProbe   *corev1.Probe                `json:"startupProbe,omitempty"`
	LivenessProbe  *corev1.Probe                `json:"livenessProbe,omitempty"`
	ReadinessProbe *corev1.Probe                `json:"readinessProbe,omitempty"`
}

// Extension holds the parsed extension annotations of a set.
type Extension struct {
	Scope, Existing, OnDelete, OnFailure string
	MinReady, Deadline                   time.Duration
	PreGate, PostGate                    labels.Selector // nil if unset
	DrainSeconds                         *int64          // nil if unset
	standbyOverrides                     map[string]StandbyOverrides
}

// ExtensionOf parses the annotations of a set. Invalid values, which Validate rejects, yield the default.
func ExtensionOf(s *SidecarSet) Extension {
	out, _ := readExtension(s)
	return out
}

func readExtension(s *SidecarSet) (Extension, field.ErrorList) {
	p := annotationParser{values: s.Annotations, path: field.NewPath("metadata", "annotations")}
	out := Extension{
		Scope:    p.enum(AnnotationUpdateScope, ScopeImage, ScopeContainer),
		Existing: p.enum(AnnotationExistingPods, PodsIgnore, PodsInject),
		OnDelete: p.enum(AnnotationOnDelete, DeleteKeep, DeleteRemove),
		MinReady: p.seconds(AnnotationMinReady, 0),
		Deadline: p.seconds(AnnotationDeadline, deadlineDefault),
		PreGate:  p.selector(AnnotationPreGate),
		PostGate: p.selector(AnnotationPostGate),
	}
	if _, given := p.values[AnnotationOnFailure]; given {
		out.OnFailure = p.enum(AnnotationOnFailure, FailHold, FailRollback)
	}
	out.standbyOverrides, out.DrainSeconds = p.standbyOverrides(s), p.drain(s)
	if out.Deadline <= out.MinReady {
		p.invalid(AnnotationDeadline, "must be more than "+AnnotationMinReady+", or no pod could become ready in time")
	}
	return out, p.errs
}

// UnknownAnnotations returns the keys in nodelet's domain that mean nothing on a set.
func UnknownAnnotations(s *SidecarSet) []string {
	known := []string{
		AnnotationUpdateScope, AnnotationExistingPods, AnnotationOnDelete, AnnotationMinReady, AnnotationDeadline, AnnotationDrain,
		AnnotationOnFailure, AnnotationPreGate, AnnotationPostGate, AnnotationStandbyOverrides, pod.FollowTagsAnnotation,
	}
	return slices.DeleteFunc(slices.Sorted(maps.Keys(s.Annotations)), func(key string) bool {
		return !strings.HasPrefix(key, "nodelet.dev/") || strings.HasPrefix(key, "nodelet.dev/config.") || slices.Contains(known, key)
	})
}

// annotationParser parses annotations and collects errors.
type annotationParser struct {
	values map[string]string
	path   *field.Path
	errs   field.ErrorList
}

func (p *annotationParser) invalid(key, why string) {
	p.errs = append(p.errs, field.Invalid(p.path.Key(key), p.values[key], why))
}

func (p *annotationParser) enum(key, fallback, other string) string {
	switch value, given := p.values[key]; {
	case !given, value == fallback:
		return fallback
	case value == other:
		return other
	}
	p.invalid(key, fmt.Sprintf("must be %s or %s", fallback, other))
	return fallback
}

func (p *annotationParser) seconds(key string, fallback time.Duration) time.Duration {
	value, given := p.values[key]
	if !given {
		return fallback
	}
	n, err := strconv.ParseInt(value, 10, 32)
	if err != nil || n < 0 {
		p.invalid(key, "must be a number of seconds")
		return fallback
	}
	return time.Duration(n) * time.Second
}

// drainMax limits how long one pod can hold up a rollout.
const drainMax = 24 * time.Hour

func (p *annotationParser) drain(s *SidecarSet) *int64 {
	hot := func(c Container) bool { return c.UpgradeStrategy.UpgradeType == HotUpgrade }
	switch drain := p.seconds(AnnotationDrain, -1); {
	case drain < 0:
	case drain > drainMax:
		p.invalid(AnnotationDrain, fmt.Sprintf("must be at most %d", drainMax/time.Second))
	case !slices.ContainsFunc(s.Spec.Containers, hot) && !slices.ContainsFunc(s.Spec.InitContainers, hot):
		p.invalid(AnnotationDrain, "the set has no container with upgradeType HotUpgrade")
	default:
		return new(int64(drain / time.Second))
	}
	return nil
}

func (p *annotationParser) selector(key string) labels.Selector {
	value, given := p.values[key]
	if !given {
		return nil
	}
	parsed, err := labels.Parse(value)
	switch {
	case err != nil:
		p.invalid(key, err.Error())
		return nil
	case parsed.Empty():
		p.invalid(key, "must select something, such as ready=true")
		return nil
	}
	return parsed
}

func (p *annotationParser) standbyOverrides(s *SidecarSet) map[string]StandbyOverrides {
	value, given := p.values[AnnotationStandbyOverrides]
	if !given {
		return nil
	}
	var out map[string]StandbyOverrides
	decoder := json.NewDecoder(strings.NewReader(value))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&out); err != nil {
		p.invalid(AnnotationStandbyOverrides, "must map container names to resources and probes: "+err.Error())
		return nil
	}
	for _, name := range slices.Sorted(maps.Keys(out)) {
		if c := FindContainer(s, name); c == nil || c.UpgradeStrategy.UpgradeType != HotUpgrade {
			p.invalid(AnnotationStandbyOverrides, fmt.Sprintf("the set has no container %q with upgradeType HotUpgrade", name))
		}
	}
	return out
}

// WithStandbyOverrides returns a copy of the set with the StandbyOverrides overrides applied to its hot-upgrade containers.
// Images are unchanged.
func WithStandbyOverrides(s *SidecarSet) *SidecarSet {
	out := s.DeepCopy()
	for _, list := range [][]Container{out.Spec.Containers, out.Spec.InitContainers} {
		for i := range list {
			ApplyStandbyOverrides(s, list[i].Name, &list[i].Container)
		}
	}
	return out
}

// ApplyStandbyOverrides applies the StandbyOverrides overrides of the container named base to c.
func ApplyStandbyOverrides(s *SidecarSet, base string, c *corev1.Container) {
	overrides, given := ExtensionOf(s).standbyOverrides[base]
	if !given {
		return
	}
	if overrides.Resources != nil {
		c.Resources = *overrides.Resources.DeepCopy()
	}
	c.StartupProbe, c.LivenessProbe = overrides.StartupProbe.DeepCopy(), overrides.LivenessProbe.DeepCopy()
	c.ReadinessProbe = overrides.ReadinessProbe.DeepCopy()
}
