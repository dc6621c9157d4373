package convert

import (
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// ContainerInput is the input of [ContainerConfig].
type ContainerInput struct {
	Pod       *corev1.Pod
	Container *corev1.Container
	Kind      ContainerKind
	Attempt   uint32
	// Sandbox is the container's sandbox.
	Sandbox SandboxStatus
	// TargetID is the container whose PID namespace an ephemeral container joins.
	TargetID string
	// ImageRef is the reference that the runtime resolved the image to.
	ImageRef  string
	ImageUser ImageUser
	Mounts    []Mount
	SpecHash  string
	// Devices are the container edits that device plug-ins request. The variables and mounts in the container's spec take precedence.
	Devices DeviceEdits
	// ServiceEnv holds the Service environment variables. The variables in the container's spec take precedence.
	ServiceEnv []corev1.EnvVar
	Node       Node
	// Objects resolves references to ConfigMaps and Secrets.
	Objects Objects
	// UsesKey is the HMAC key for hashing the container's ConfigMap and Secret data.
	UsesKey UsesKey
	// Files resolves fileKeyRef variables.
	Files Files
	// RecursiveReadOnly is set if the runtime supports recursive read-only mounts.
	RecursiveReadOnly bool
}

// Objects returns the objects that pods refer to.
type Objects interface {
	ConfigMap(key ObjectKey) (*corev1.ConfigMap, bool)
	Secret(key ObjectKey) (*corev1.Secret, bool)
}

// Files reads files in volumes.
type Files interface {
	// EnvValue reads a variable from an env file in a volume. found is false if the file or the key is missing.
	EnvValue(p *corev1.Pod, ref *corev1.FileKeySelector) (value string, found bool, err error)
}

// ContainerConfig returns the configuration of a container.
func ContainerConfig(in ContainerInput) (*runtimeapi.ContainerConfig, error) {
	c := in.Container
	in.Mounts = slices.Concat(in.Devices.Mounts, in.Mounts)
	env, err := Env(in)
	if err != nil {
		return nil, err
	}
	security, err := containerSecurity(in)
	if err != nil {
		return nil, err
	}
	mounts, err := mounts(in)
	if err != nil {
		return nil, err
	}
	if err := applyIDMappings(in, security, mounts); err != nil {
		return nil, err
	}
	return &runtimeapi.ContainerConfig{
		Metadata:    &runtimeapi.ContainerMetadata{Name: c.Name, Attempt: in.Attempt},
		Image:       &runtimeapi.ImageSpec{Image: in.ImageRef, UserSpecifiedImage: c.Image},
		Command:     expand(c.Command, env),
		Args:        expand(c.Args, env),
		WorkingDir:  c.WorkingDir,
		Envs:        env,
		Mounts:      mounts,
		Devices:     devices(in),
		CDIDevices:  cdiDevices(in.Devices),
		Labels:      containerLabels(pod.WithName(in.Pod, in.Sandbox.MirrorName), c.Name),
		Annotations: containerAnnotations(in),
		LogPath:     LogPath(c.Name, in.Attempt),
		Stdin:       c.Stdin,
		StdinOnce:   c.StdinOnce,
		Tty:         c.TTY,
		StopSignal:  stopSignal(c),
		Linux: &runtimeapi.LinuxContainerConfig{
			Resources:       ContainerResources(in.Pod, c, in.Kind, in.Node),
			SecurityContext: security,
		},
	}, nil
}

func mounts(in ContainerInput) ([]*runtimeapi.Mount, error) {
	var out []*runtimeapi.Mount
	for _, m := range in.Mounts {
		if m.DevicePermissions != "" {
			continue
		}
		propagation := runtimeapi.MountPropagation_PROPAGATION_PRIVATE
		switch m.Propagation {
		case corev1.MountPropagationHostToContainer:
			propagation = runtimeapi.MountPropagation_PROPAGATION_HOST_TO_CONTAINER
		case corev1.MountPropagationBidirectional:
			// An unprivileged container's mounts must not propagate to the host.
			if !privileged(in.Container) {
				return nil, in.invalid("volumeMounts", "has Bidirectional propagation at %s, which needs a privileged container", m.ContainerPath)
			}
			propagation = runtimeapi.MountPropagation_PROPAGATION_BIDIRECTIONAL
		case corev1.MountPropagationNone:
		}
		recursive := m.RecursiveReadOnly != "" && m.RecursiveReadOnly != corev1.RecursiveReadOnlyDisabled
		if m.RecursiveReadOnly == corev1.RecursiveReadOnlyEnabled && !in.RecursiveReadOnly {
			return nil, in.invalid("volumeMounts",
				"has recursiveReadOnly Enabled at %s, which the container runtime does not support (requires containerd 2.0)", m.ContainerPath)
		}
		out = append(out, &runtimeapi.Mount{
			Image:             mountedImage(m),
			ImageSubPath:      m.ImageSubPath,
			ContainerPath:     m.ContainerPath,
			HostPath:          m.HostPath,
			Readonly:          m.ReadOnly,
			RecursiveReadOnly: recursive && in.RecursiveReadOnly,
			Propagation:       propagation,
			SelinuxRelabel:    needsRelabel(in, m),
		})
	}
	return out, nil
}

// mountedImage returns the image of an image volume mount, or nil for a host path.
func mountedImage(m Mount) *runtimeapi.ImageSpec {
	if m.Image == "" {
		return nil
	}
	return &runtimeapi.ImageSpec{Image: m.ImageRef, UserSpecifiedImage: m.Image}
}

// stopSignal converts lifecycle.stopSignal.
func stopSignal(c *corev1.Container) runtimeapi.Signal {
	if c.Lifecycle == nil || c.Lifecycle.StopSignal == nil {
		return runtimeapi.Signal_SIGNAL_RUNTIME_DEFAULT
	}
	name := strings.NewReplacer("+", "PLUS", "-", "MINUS").Replace(string(*c.Lifecycle.StopSignal))
	return runtimeapi.Signal(runtimeapi.Signal_value["SIGNAL_"+name])
}
