package convert

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
	"k8s.io/kubectl/pkg/util/fieldpath"
	"k8s.io/kubernetes/third_party/forked/golang/expansion"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/pod/values"
)

// Env returns a container's environment in declaration order, after the Service and envFrom variables. The last
// duplicate wins and keeps its position. A value can refer to earlier variables.
func Env(in ContainerInput) ([]*runtimeapi.KeyValue, error) {
	var all []*runtimeapi.KeyValue
	for _, v := range in.ServiceEnv {
		all = append(all, &runtimeapi.KeyValue{Key: v.Name, Value: []byte(v.Value)})
	}
	imported, err := envFrom(in)
	if err != nil {
		return nil, err
	}
	all = append(all, imported...)
	values := map[string]string{}
	for _, v := range all {
		values[v.GetKey()] = string(v.GetValue())
	}
	for i := range in.Container.Env {
		value, set, err := envValue(in, i, expansion.MappingFuncFor(values))
		if err != nil {
			return nil, err
		}
		if set {
			name := in.Container.Env[i].Name
			values[name] = value
			all = append(all, &runtimeapi.KeyValue{Key: name, Value: []byte(value)})
		}
	}
	all = append(deviceEnv(in.Devices), all...)
	last := map[string]int{}
	for i, v := range all {
		last[v.GetKey()] = i
	}
	var out []*runtimeapi.KeyValue
	for i, v := range all {
		if last[v.GetKey()] == i {
			out = append(out, v)
		}
	}
	return out, nil
}

// CheckEnvSources returns the error of the first container that lacks a ConfigMap, Secret or key for its variables.
func CheckEnvSources(p *corev1.Pod, objects Objects) error {
	for c := range pod.Containers(&p.Spec) {
		in := ContainerInput{Pod: p, Container: c, Objects: objects}
		if _, err := envFrom(in); err != nil {
			return err
		}
		for i := range c.Env {
			if from := c.Env[i].ValueFrom; from != nil && (from.ConfigMapKeyRef != nil || from.SecretKeyRef != nil) {
				if _, _, err := envValue(in, i, nil); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// envFrom resolves envFrom, sorting each object's keys.
func envFrom(in ContainerInput) ([]*runtimeapi.KeyValue, error) {
	var out []*runtimeapi.KeyValue
	for i := range in.Container.EnvFrom {
		e := &in.Container.EnvFrom[i]
		field := "envFrom[" + strconv.Itoa(i) + "]"
		var data map[string][]byte
		var err error
		switch {
		case e.ConfigMapRef != nil:
			data, err = in.object(field+".configMapRef", values.KindConfigMap, e.ConfigMapRef.Name, e.ConfigMapRef.Optional)
		case e.SecretRef != nil:
			data, err = in.object(field+".secretRef", values.KindSecret, e.SecretRef.Name, e.SecretRef.Optional)
		}
		if err != nil {
			return nil, err
		}
		for _, key := range slices.Sorted(maps.Keys(data)) {
			out = append(out, &runtimeapi.KeyValue{Key: e.Prefix + key, Value: data[key]})
		}
	}
	return out, nil
}

// object returns the data of a ConfigMap or Secret in the pod's namespace. A missing optional object has no data.
func (in ContainerInput) object(field, kind, name string, optional *bool) (map[string][]byte, error) {
	data, _, found := values.DataOf(values.ForContainer(in.Pod, in.Container.Name, in.Objects), kind, pod.RefKey(in.Pod, name))
	if !found && !values.MayBeAbsent(in.Objects, kind, pod.RefKey(in.Pod, name), optional) {
		return nil, in.missing(field, pod.Awaited{Kind: kind, Name: in.Pod.Namespace + "/" + name})
	}
	return data, nil
}

// envValue resolves env[i]. set is false if it refers to a missing optional key.
func envValue(in ContainerInput, i int, lookup func(string) string) (value string, set bool, err error) {
	e := &in.Container.Env[i]
	from := e.ValueFrom
	field := "env[" + strconv.Itoa(i) + "].valueFrom"
	switch {
	case from == nil:
		return expansion.Expand(e.Value, lookup), true, nil
	case from.FieldRef != nil:
		value, err := FieldValue(pod.WithDownwardAPIName(in.Pod, in.Sandbox.MirrorName), from.FieldRef.FieldPath, in.Sandbox.IPs, in.Node)
		if err != nil {
			return "", false, in.invalid(field+".fieldRef.fieldPath", "cannot be read: %w", err)
		}
		return value, true, nil
	case from.ResourceFieldRef != nil:
		value, err := resourceValue(in, from.ResourceFieldRef)
		if err != nil {
			return "", false, in.invalid(field+".resourceFieldRef", "cannot be read: %w", err)
		}
		return value, true, nil
	case from.ConfigMapKeyRef != nil:
		ref := from.ConfigMapKeyRef
		return in.key(field+".configMapKeyRef", values.KindConfigMap, ref.Name, ref.Key, ref.Optional)
	case from.SecretKeyRef != nil:
		ref := from.SecretKeyRef
		return in.key(field+".secretKeyRef", values.KindSecret, ref.Name, ref.Key, ref.Optional)
	case from.FileKeyRef != nil:
		return in.fromFile(field+".fileKeyRef", from.FileKeyRef)
	}
	return "", false, in.invalid(field, "must specify a source")
}

// fromFile resolves a fileKeyRef.
func (in ContainerInput) fromFile(field string, ref *corev1.FileKeySelector) (value string, set bool, err error) {
	value, found, err := in.Files.EnvValue(in.Pod, ref)
	switch {
	case err != nil:
		return "", false, in.invalid(field, "cannot be read: %w", err)
	case !found && (ref.Optional == nil || !*ref.Optional):
		return "", false, in.invalid(field, "refers to variable %s of file %s in volume %s, which does not exist",
			ref.Key, ref.Path, ref.VolumeName)
	}
	return value, found, nil
}

// key returns one value of an object.
func (in ContainerInput) key(field, kind, name, key string, optional *bool) (value string, set bool, err error) {
	data, err := in.object(field, kind, name, optional)
	if err != nil {
		return "", false, err
	}
	if value, ok := data[key]; ok {
		return string(value), true, nil
	}
	if optional != nil && *optional {
		return "", false, nil
	}
	if value, ok := values.RemovedKey(values.ForContainer(in.Pod, in.Container.Name, in.Objects), kind, pod.RefKey(in.Pod, name), key); ok {
		return string(value), true, nil
	}
	return "", false, in.missing(field, pod.Awaited{Kind: kind, Name: in.Pod.Namespace + "/" + name, Key: key})
}

// FieldValue resolves a downward API fieldRef. It takes the current sandbox's IPs, because the pod's status may be
// stale.
func FieldValue(p *corev1.Pod, path string, podIPs []string, node Node) (string, error) {
	if p.Spec.HostNetwork {
		podIPs = node.HostIPs
	}
	switch path {
	case "spec.nodeName":
		if p.Spec.NodeName != "" {
			return p.Spec.NodeName, nil
		}
		return node.Name, nil
	case "spec.serviceAccountName":
		return cmp.Or(p.Spec.ServiceAccountName, "default"), nil // as the API server fills it in
	case "status.hostIP":
		return first(node.HostIPs), nil
	case "status.hostIPs":
		return strings.Join(node.HostIPs, ","), nil
	case "status.podIP":
		return first(podIPs), nil
	case "status.podIPs":
		return strings.Join(podIPs, ","), nil
	}
	return fieldpath.ExtractFieldPathAsString(p, path)
}

func resourceValue(in ContainerInput, ref *corev1.ResourceFieldSelector) (string, error) {
	if ref.ContainerName == "" {
		ref = ref.DeepCopy()
		ref.ContainerName = in.Container.Name
	}
	return ResourceValue(in.Pod, ref, in.Node)
}

// ResourceValue resolves a downward API resourceFieldRef.
func ResourceValue(p *corev1.Pod, ref *corev1.ResourceFieldSelector, node Node) (string, error) {
	return pod.ResourceValue(p, ref, node.Allocatable)
}

// expand replaces references to variables in a command line.
func expand(list []string, env []*runtimeapi.KeyValue) []string {
	values := make(map[string]string, len(env))
	for _, e := range env {
		values[e.GetKey()] = string(e.GetValue())
	}
	lookup := expansion.MappingFuncFor(values)
	var out []string
	for _, s := range list {
		out = append(out, expansion.Expand(s, lookup))
	}
	return out
}

func first(list []string) string {
	if len(list) == 0 {
		return ""
	}
	return list[0]
}
