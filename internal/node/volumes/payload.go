package volumes

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/kubectl/pkg/util/fieldpath"
	"k8s.io/utils/ptr"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/pod/values"
)

// Objects returns ConfigMaps, Secrets and claims by namespace and name.
type Objects interface {
	ConfigMap(key pod.ObjectKey) (*corev1.ConfigMap, bool)
	Secret(key pod.ObjectKey) (*corev1.Secret, bool)
	Claim(key pod.ObjectKey) (*corev1.PersistentVolumeClaim, bool)
}

// file is one file of a payload.
type file struct {
	data []byte
	mode fs.FileMode
	user int64
}

// payload is the desired content of a volume, by path.
type payload map[string]file

// names returns the paths in order.
func (p payload) names() []string { return slices.Sorted(maps.Keys(p)) }

// entries returns the sorted paths of the files and directories that are directly in a directory. The root is ".".
func (p payload) entries(dir string) []string {
	var out []string
	for path := range p {
		for ; path != "."; path = filepath.Dir(path) {
			if filepath.Dir(path) == dir {
				out = append(out, path)
			}
		}
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// Linux's limits on file names.
const (
	pathMax = 4096
	nameMax = 255
)

// check rejects invalid or conflicting paths. Pod validation cannot, because it does not see the objects' keys.
func (p payload) check() error {
	for _, name := range p.names() {
		steps := strings.Split(name, "/")
		switch {
		case !filepath.IsLocal(name) || name == "." || filepath.Clean(name) != name || strings.HasPrefix(name, reservedPrefix):
			return fmt.Errorf("cannot have a file at %q", name)
		case len(name) > pathMax || slices.ContainsFunc(steps, func(s string) bool { return len(s) > nameMax }):
			return fmt.Errorf("cannot have a file at %q: the name is too long", name)
		}
		for dir := filepath.Dir(name); dir != "."; dir = filepath.Dir(dir) {
			if _, ok := p[dir]; ok {
				return fmt.Errorf("cannot have both a file at %q and one at %q", dir, name)
			}
		}
	}
	return nil
}

// hasContent reports whether a volume is filled from objects or from the pod.
func hasContent(v *corev1.Volume) bool {
	return v.ConfigMap != nil || v.Secret != nil || v.DownwardAPI != nil || v.Projected != nil
}

// isOptional reports whether any source of a volume is optional.
func isOptional(v *corev1.Volume) bool {
	return slices.ContainsFunc(values.VolumeReferences(v), func(ref values.Reference) bool { return !ref.IsRequired() })
}

// payload returns a volume's desired content.
func (c contentPlugin) payload(p *corev1.Pod, v *corev1.Volume) (payload, error) {
	in := payloadBuilder{plugin: c, pod: p, volume: v.Name, objects: c.objectsFor(p, v), out: payload{}}
	var err error
	switch {
	case v.ConfigMap != nil:
		in.mode, in.user = v.ConfigMap.DefaultMode, v.ConfigMap.DefaultUser
		err = in.configMap(v.ConfigMap.Name, v.ConfigMap.Items, v.ConfigMap.Optional)
	case v.Secret != nil:
		in.mode, in.user = v.Secret.DefaultMode, v.Secret.DefaultUser
		err = in.secret(v.Secret.SecretName, v.Secret.Items, v.Secret.Optional)
	case v.DownwardAPI != nil:
		in.mode, in.user = v.DownwardAPI.DefaultMode, v.DownwardAPI.DefaultUser
		err = in.downward(v.DownwardAPI.Items)
	case v.Projected != nil:
		in.mode, in.user = v.Projected.DefaultMode, v.Projected.DefaultUser
		err = in.projected(v.Projected.Sources)
	}
	if err != nil {
		return nil, err
	}
	if err := in.out.check(); err != nil {
		return nil, in.fail(pod.ClassInvalid, "%w", err)
	}
	return in.out, nil
}

// payloadBuilder collects the payload of one volume.
type payloadBuilder struct {
	plugin  contentPlugin
	pod     *corev1.Pod
	volume  string
	objects values.Objects
	mode    *int32
	user    *int64
	out     payload
}

func (b *payloadBuilder) fail(class pod.Class, format string, args ...any) error {
	return pod.VolumeError(class, b.volume, fmt.Errorf(format, args...))
}

// notFound reports a missing object, or its missing key if key is set.
func (b *payloadBuilder) notFound(kind, name, key string) error {
	awaited := pod.Awaited{Kind: kind, Name: b.pod.Namespace + "/" + name, Key: key}
	return pod.WithCause(b.fail(pod.ClassMissing, "%s not found", awaited), pod.Cause{Awaited: awaited})
}

// put adds a file, replacing any at the same path.
func (b *payloadBuilder) put(path string, data []byte, mode *int32, user *int64) {
	b.out[filepath.Clean(path)] = file{
		data: data,
		mode: fs.FileMode(ptr.Deref(cmp.Or(mode, b.mode), 0o644)).Perm(),
		user: ptr.Deref(cmp.Or(user, b.user), 0),
	}
}

func (b *payloadBuilder) configMap(name string, items []corev1.KeyToPath, optional *bool) error {
	o, ok := b.objects.ConfigMap(pod.RefKey(b.pod, name))
	if !ok {
		return b.missing("ConfigMap", name, optional)
	}
	data := maps.Clone(o.BinaryData)
	if data == nil {
		data = map[string][]byte{}
	}
	for key, text := range o.Data {
		data[key] = []byte(text)
	}
	return b.keys("ConfigMap", name, data, items, optional)
}

func (b *payloadBuilder) secret(name string, items []corev1.KeyToPath, optional *bool) error {
	o, ok := b.objects.Secret(pod.RefKey(b.pod, name))
	if !ok {
		if _, withheld := b.objects.Secret(pod.UncachedSecretKey(pod.RefKey(b.pod, name))); withheld {
			return b.fail(pod.ClassMissing, "Secret %s/%s is not cached: %w", b.pod.Namespace, name, errNotSynced)
		}
		return b.missing("Secret", name, optional)
	}
	return b.keys("Secret", name, o.Data, items, optional)
}

// missing returns the error for a missing object, or nil if it is optional.
func (b *payloadBuilder) missing(kind, name string, optional *bool) error {
	if optional != nil && *optional {
		return nil
	}
	return b.notFound(kind, name, "")
}

// keys adds the listed items of an object, or all its keys.
func (b *payloadBuilder) keys(kind, name string, data map[string][]byte, items []corev1.KeyToPath, optional *bool) error {
	if len(items) == 0 {
		for key, value := range data {
			b.put(key, value, nil, nil)
		}
		return nil
	}
	for _, item := range items {
		value, ok := data[item.Key]
		required := optional == nil || !*optional
		if !ok && required {
			value, ok = values.RemovedKey(b.objects, kind, pod.RefKey(b.pod, name), item.Key)
		}
		switch {
		case ok:
			b.put(item.Path, value, item.Mode, item.User)
		case required:
			return b.notFound(kind, name, item.Key)
		}
	}
	return nil
}

// downward adds downward API files.
func (b *payloadBuilder) downward(items []corev1.DownwardAPIVolumeFile) error {
	for _, item := range items {
		var value string
		var err error
		switch {
		case item.FieldRef != nil:
			value, err = fieldpath.ExtractFieldPathAsString(b.plugin.withSandboxName(b.pod), item.FieldRef.FieldPath)
		case item.ResourceFieldRef != nil:
			value, err = b.plugin.resource(b.pod, item.ResourceFieldRef)
		default:
			err = errors.New("it names neither a field nor a resource")
		}
		if err != nil {
			return b.fail(pod.ClassInvalid, "cannot fill file %s: %w", item.Path, err)
		}
		b.put(item.Path, []byte(value), item.Mode, item.User)
	}
	return nil
}

// projected adds the files of all sources.
func (b *payloadBuilder) projected(sources []corev1.VolumeProjection) error {
	for i := range sources {
		var err error
		switch s := &sources[i]; {
		case s.ConfigMap != nil:
			err = b.configMap(s.ConfigMap.Name, s.ConfigMap.Items, s.ConfigMap.Optional)
		case s.Secret != nil:
			err = b.secret(s.Secret.Name, s.Secret.Items, s.Secret.Optional)
		case s.DownwardAPI != nil:
			err = b.downward(s.DownwardAPI.Items)
		case pod.IssuedName(b.pod, s) != "":
			err = b.addCredentialProjection(s)
		default:
			err = b.fail(pod.ClassInvalid, "source %d of the volume is of a kind that is not supported", i)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// commonRunAsUser returns the runAsUser shared by all containers, or nil.
func commonRunAsUser(p *corev1.Pod) *int64 {
	var users []int64
	for _, list := range [][]corev1.Container{p.Spec.InitContainers, p.Spec.Containers} {
		for i := range list {
			var user *int64
			if s := p.Spec.SecurityContext; s != nil {
				user = s.RunAsUser
			}
			if s := list[i].SecurityContext; s != nil && s.RunAsUser != nil {
				user = s.RunAsUser
			}
			if user == nil {
				return nil
			}
			users = append(users, *user)
		}
	}
	if slices.Min(users) != slices.Max(users) {
		return nil
	}
	return &users[0]
}
