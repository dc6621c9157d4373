package ledger

import (
	"cmp"
	"maps"
	"math"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/sets"

	"nodelet.dev/nodelet/internal/pod"
)

// Request is a container's limit for one resource.
type Request struct {
	Pod       *corev1.Pod
	Container string
	Resource  corev1.ResourceName
	Count     int
}

// Errorf returns the failure of a request.
func (r Request) Errorf(class pod.Class, reason, format string, args ...any) error {
	return pod.Errorf(class, reason, "cannot assign %s to container %s of pod %s: "+format,
		append([]any{r.Resource, r.Container, pod.KeyOf(r.Pod)}, args...)...)
}

// NoPluginError returns the failure of a request whose plug-in is not ready.
func (r Request) NoPluginError() error {
	return r.Errorf(pod.ClassMissing, pod.ReasonNoDevicePlugin, "waiting for its device plug-in to register")
}

// BeginAllocation returns the requests of a container that is about to be created, and releases the resources that it no longer
// requests. A cluster pod's resource that never had a plug-in is only counted, and needs no device.
func (l *Ledger) BeginAllocation(p *corev1.Pod, c *corev1.Container) (out []Request) {
	for _, name := range slices.Sorted(maps.Keys(c.Resources.Limits)) {
		_, known := l.capacity[name]
		if limit := c.Resources.Limits[name]; pod.ExtendedResource(name) && limit.Sign() > 0 && (known || !pod.FromCluster(p)) {
			out = append(out, Request{Pod: p, Container: c.Name, Resource: name, Count: int(min(limit.Value(), math.MaxInt32))})
		}
	}
	l.removeAssignments(p.UID, func(a Assignment) bool {
		return a.Container == c.Name && !slices.ContainsFunc(out, func(r Request) bool { return r.Resource == a.Resource })
	})
	return out
}

// Confirmed returns the assignment that satisfies a request without another call of Allocate. A response from an
// earlier boot does not: device nodes may have changed, and the plug-in may have to prepare the device again.
func (l *Ledger) Confirmed(r Request) (Assignment, bool) {
	a := l.find(r.Pod.UID, r.Container, r.Resource)
	if a != nil && a.ConfirmedBootID != "" && a.ConfirmedBootID == l.bootID && len(a.IDs) == r.Count {
		return *a, true
	}
	return Assignment{}, false
}

// Candidates returns the devices that a request must take, and the free ones from which it takes the rest. It must take
// those that the pod already holds, or the pod would hold more than admission counted.
func (l *Ledger) Candidates(r Request) (mustInclude, free []string, err error) {
	if l.devices[r.Resource] == nil {
		return nil, nil, r.NoPluginError()
	}
	use := l.usage(r)
	healthy := l.Healthy(r.Resource)
	for _, id := range healthy {
		if use[id] == 0 {
			free = append(free, id)
		} else if use[id] < otherContainer {
			mustInclude = append(mustInclude, id)
		}
	}
	if n := len(mustInclude) + len(free); n < r.Count {
		return nil, nil, r.Errorf(pod.ClassMissing, pod.ReasonNoDevices, "requested %d, available %d (%d of %d devices are healthy)",
			r.Count, n, len(healthy), l.capacity[r.Resource])
	}
	slices.SortStableFunc(mustInclude, func(a, b string) int { return cmp.Compare(use[b], use[a]) })
	return mustInclude[:min(len(mustInclude), r.Count)], free, nil
}

// How a device is assigned, as seen from a request. Of the pod's devices, those with a higher value are taken first.
const (
	sameContainer  = 1 << iota // to the same container
	reusable                   // to a container of the pod that never runs at the same time
	otherContainer             // to any other container
)

// usage returns the uses of each assigned device of the requested resource.
func (l *Ledger) usage(r Request) map[string]int {
	use := map[string]int{}
	for uid, assignments := range l.pods {
		for _, a := range assignments {
			kind := otherContainer
			switch {
			case a.Resource != r.Resource:
				continue
			case uid != r.Pod.UID:
			case a.Container == r.Container:
				kind = sameContainer
			case neverRunTogether(&r.Pod.Spec, a.Container, r.Container):
				kind = reusable
			}
			for _, id := range a.IDs {
				use[id] |= kind
			}
		}
	}
	return use
}

// neverRunTogether reports whether two containers never run together, because the earlier one is a regular init container.
func neverRunTogether(spec *corev1.PodSpec, a, b string) bool {
	if pod.KindOf(spec, a) == pod.KindUnknown { // removed from the spec, but possibly still running
		return false
	}
	first := slices.IndexFunc(spec.InitContainers, func(c corev1.Container) bool { return c.Name == a || c.Name == b })
	return first >= 0 && !pod.IsSidecar(&spec.InitContainers[first])
}

// Reserve assigns devices to a request in place of any earlier ones, so the container must not be running.
// The plug-in's preferred devices are a hint: those that are not free are ignored.
func (l *Ledger) Reserve(r Request, preferred []string) ([]string, error) {
	ids, free, err := l.Candidates(r)
	if err != nil {
		return nil, err
	}
	remaining := sets.New(free...)
	for _, id := range slices.Concat(preferred, free) {
		if len(ids) == r.Count {
			break
		}
		if remaining.Has(id) {
			remaining.Delete(id)
			ids = append(ids, id)
		}
	}
	l.removeAssignments(r.Pod.UID, func(a Assignment) bool { return a.Container == r.Container && a.Resource == r.Resource })
	l.pods[r.Pod.UID] = append(l.pods[r.Pod.UID], Assignment{Container: r.Container, Resource: r.Resource, IDs: ids})
	return ids, nil
}

// Confirm adds the plug-in's response to a reservation.
func (l *Ledger) Confirm(r Request, edits pod.DeviceEdits, preStart bool) (Assignment, error) {
	a := l.find(r.Pod.UID, r.Container, r.Resource)
	if a == nil {
		return Assignment{}, r.Errorf(pod.ClassMissing, pod.ReasonNoDevices, "the pod released its devices during the allocation")
	}
	a.ConfirmedBootID, a.Edits, a.PreStart = l.bootID, edits, preStart
	return *a, nil
}

// Merge combines the assignments of one container. If two plug-ins set the same variable, annotation or path, the
// first one wins.
func Merge(assignments []Assignment) pod.DeviceEdits {
	out := pod.DeviceEdits{Env: map[string]string{}, Annotations: map[string]string{}, IDs: pod.DeviceIDs{}}
	for _, a := range slices.Backward(assignments) {
		maps.Copy(out.Env, a.Edits.Env)
		maps.Copy(out.Annotations, a.Edits.Annotations)
	}
	type target struct {
		path   string
		device bool
	}
	targets, cdi := sets.New[target](), sets.New[string]()
	for _, a := range assignments {
		out.IDs[a.Resource] = a.IDs
		for _, m := range a.Edits.Mounts {
			if t := (target{m.ContainerPath, m.DevicePermissions != ""}); !targets.Has(t) {
				targets.Insert(t)
				m.SkipSELinuxRelabel = true // these are the host's files, such as a driver's libraries
				out.Mounts = append(out.Mounts, m)
			}
		}
		for _, name := range a.Edits.CDI {
			if !cdi.Has(name) {
				cdi.Insert(name)
				out.CDI = append(out.CDI, name)
			}
		}
	}
	return out
}
