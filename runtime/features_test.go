package runtime_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/runtime"
	"nodelet.dev/nodelet/runtime/convert"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// fixedRange allocates the same ID range to every pod.
type fixedRange pod.IDRange

func (r fixedRange) Range(*corev1.Pod) (pod.IDRange, error) { return pod.IDRange(r), nil }

// The ID mapping is applied to the sandbox, containers and mounts, and Inspect returns it.
func TestUserNamespaces(t *testing.T) {
	idRange := pod.IDRange{First: 3 << 16, Length: 1 << 16}
	image := fakecri.Image{Ref: "app:1", Present: true}
	withFake(t, fakecri.Options{UserNamespaces: true, Images: []fakecri.Image{image}}, runtime.Options{Users: fixedRange(idRange)}, func(f fake) {
		p := newPod("mapped", corev1.Container{Name: "main", Image: "app:1"})
		p.Spec.HostUsers = new(false)
		_, err := f.CreateSandbox(f.Context(), runtime.SandboxRequest{Pod: p})
		require.NoError(f, err)
		o, err := f.Inspect(f.Context(), p.UID)
		require.NoError(f, err)
		require.Equal(f, idRange, o.Sandboxes[0].Users)
		_, err = f.CreateContainer(f.Context(), runtime.ContainerRequest{
			Pod: p, Name: "main", Sandbox: o.Sandboxes[0], ImageRef: "app:1", Mounts: []pod.Mount{{HostPath: "/x", ContainerPath: "/y"}},
		})
		require.NoError(f, err)
		for _, call := range f.server.Calls() {
			if r, ok := call.Request.(*runtimeapi.CreateContainerRequest); ok {
				require.Equal(f, idRange.First, r.GetConfig().GetMounts()[0].GetUidMappings()[0].GetHostId())
				require.Equal(f, idRange.First, r.GetConfig().GetLinux().GetSecurityContext().GetNamespaceOptions().GetUsernsOptions().GetUids()[0].GetHostId())
			}
		}
		f.server.SetUserNamespaces(false) // simulates a runtime downgrade
		_, err = f.CreateContainer(f.Context(), runtime.ContainerRequest{Pod: p, Name: "main", Attempt: 1, Sandbox: o.Sandboxes[0], ImageRef: "app:1"})
		require.Equal(f, convert.ReasonUserNamespaces, pod.ReasonOf(err, ""))
	})
}

// No sandbox is created if the runtime would silently ignore a required feature.
func TestUnsupportedFeatures(t *testing.T) {
	strict := corev1.SupplementalGroupsPolicyStrict
	for name, tc := range map[string]struct {
		flavor fakecri.Flavor
		spec   corev1.PodSpec
		want   string
	}{
		"user namespace, old runtime": {fakecri.Containerd16, corev1.PodSpec{HostUsers: new(false)}, convert.ReasonUserNamespaces},
		"user namespace, new runtime": {fakecri.Containerd24, corev1.PodSpec{HostUsers: new(false)}, convert.ReasonUserNamespaces},
		"strict groups, old runtime":  {fakecri.Containerd16, corev1.PodSpec{SecurityContext: &corev1.PodSecurityContext{SupplementalGroupsPolicy: &strict}}, convert.ReasonStrictGroups},
		"strict groups, new runtime":  {fakecri.Containerd24, corev1.PodSpec{SecurityContext: &corev1.PodSecurityContext{SupplementalGroupsPolicy: &strict}}, ""},
		"image volume, old runtime":   {fakecri.Containerd16, corev1.PodSpec{Volumes: []corev1.Volume{{Name: "v", Image: &corev1.ImageVolumeSource{Reference: "x"}}}}, convert.ReasonImageVolumes},
		"image volume, new runtime":   {fakecri.Containerd24, corev1.PodSpec{Volumes: []corev1.Volume{{Name: "v", Image: &corev1.ImageVolumeSource{Reference: "x"}}}}, ""},
		"AppArmor": {fakecri.Containerd24, corev1.PodSpec{SecurityContext: &corev1.PodSecurityContext{
			AppArmorProfile: &corev1.AppArmorProfile{Type: corev1.AppArmorProfileTypeRuntimeDefault},
		}}, convert.ReasonAppArmor},
	} {
		t.Run(name, func(t *testing.T) {
			off := func() runtime.MachineSecurity { return runtime.MachineSecurity{} }
			withFake(t, fakecri.Options{Flavor: tc.flavor}, runtime.Options{MachineSecurity: off}, func(f fake) {
				p := newPod("features")
				p.Spec = tc.spec
				_, err := f.CreateSandbox(f.Context(), runtime.SandboxRequest{Pod: p})
				if tc.want == "" {
					require.NoError(f, err)
					return
				}
				require.Equal(f, tc.want, pod.ReasonOf(err, ""), "%v", err)
				require.Zero(f, f.count("RunPodSandbox"))
			})
		})
	}
}

// A missing profile blocks container creation until it exists, and seccompDefault can change at run time.
func TestSeccompProfiles(t *testing.T) {
	dir := t.TempDir()
	image := fakecri.Image{Ref: "app:1", Present: true}
	withFake(t, fakecri.Options{Images: []fakecri.Image{image}}, runtime.Options{Node: convert.Node{SeccompDir: dir}}, func(f fake) {
		local := &corev1.SeccompProfile{Type: corev1.SeccompProfileTypeLocalhost, LocalhostProfile: new("tight.json")}
		p := newPod("p", corev1.Container{Name: "own", Image: "app:1", SecurityContext: &corev1.SecurityContext{SeccompProfile: local}},
			corev1.Container{Name: "none", Image: "app:1"})
		_, err := f.CreateSandbox(f.Context(), runtime.SandboxRequest{Pod: p})
		require.NoError(f, err)
		o, err := f.Inspect(f.Context(), p.UID)
		require.NoError(f, err)
		create := func(name string, attempt uint32) error {
			_, err := f.CreateContainer(f.Context(), runtime.ContainerRequest{Pod: p, Name: name, Attempt: attempt, Sandbox: o.Sandboxes[0], ImageRef: "app:1"})
			return err
		}
		err = create("own", 0)
		require.EqualError(f, err, "cannot configure container own of pod shop/p: its seccomp profile "+filepath.Join(dir, "tight.json")+" does not exist")
		require.Equal(f, pod.ClassMissing, pod.ClassOf(err))
		require.NoError(f, os.WriteFile(filepath.Join(dir, "tight.json"), []byte("{}"), 0o600))
		require.NoError(f, create("own", 0))
		require.NoError(f, create("none", 0))
		f.SetSeccompDefault(true)
		require.NoError(f, create("none", 1))
		var types []string
		for _, call := range f.server.Calls() {
			if r, ok := call.Request.(*runtimeapi.CreateContainerRequest); ok {
				types = append(types, r.GetConfig().GetLinux().GetSecurityContext().GetSeccomp().GetProfileType().String())
			}
		}
		require.Equal(f, []string{"Localhost", "Unconfined", "RuntimeDefault"}, types)
	})
}

// Features are checked for the pod's runtime handler.
func TestRuntimeHandlerFeatures(t *testing.T) {
	handler := ""
	options := runtime.Options{
		Users:          fixedRange(pod.IDRange{First: 3 << 16, Length: 1 << 16}),
		RuntimeHandler: func(*corev1.Pod) (string, error) { return handler, nil },
	}
	image := fakecri.Image{Ref: "app:1", Present: true}
	withFake(t, fakecri.Options{UserNamespaces: true, Images: []fakecri.Image{image}}, options, func(f fake) {
		p := newPod("mapped", corev1.Container{Name: "main", Image: "app:1"})
		p.Spec.HostUsers = new(false)
		_, err := f.CreateSandbox(f.Context(), runtime.SandboxRequest{Pod: p})
		require.NoError(f, err)
		handler = "vm"
		_, err = f.CreateSandbox(f.Context(), runtime.SandboxRequest{Pod: p, Attempt: 1})
		require.Equal(f, convert.ReasonUserNamespaces, pod.ReasonOf(err, ""))
		require.ErrorContains(f, err, "containerd 2.4.2+fakecri with its runtime handler vm does not support user namespaces")
	})
}

// An image volume is mounted by its resolved reference.
func TestImageMounts(t *testing.T) {
	image := fakecri.Image{Ref: "app:1", Present: true}
	withFake(t, fakecri.Options{Images: []fakecri.Image{image}}, runtime.Options{}, func(f fake) {
		p := newPod("p", corev1.Container{Name: "main", Image: "app:1"})
		_, err := f.CreateSandbox(f.Context(), runtime.SandboxRequest{Pod: p})
		require.NoError(f, err)
		o, err := f.Inspect(f.Context(), p.UID)
		require.NoError(f, err)
		ref, err := f.ImageRef(f.Context(), "app:1")
		require.NoError(f, err)
		create := func(ref string, attempt uint32) error {
			mount := pod.Mount{Image: "app:1", ImageRef: ref, ImageSubPath: "bin", ContainerPath: "/tools", ReadOnly: true, RecursiveReadOnly: corev1.RecursiveReadOnlyIfPossible}
			_, err := f.CreateContainer(f.Context(), runtime.ContainerRequest{
				Pod: p, Name: "main", Attempt: attempt, Sandbox: o.Sandboxes[0], ImageRef: "app:1", Mounts: []pod.Mount{mount},
			})
			return err
		}
		require.NoError(f, create(ref, 0))
		require.Equal(f, pod.ClassNotFound, pod.ClassOf(create("sha256:none", 1)), "a missing image must trigger another pull")
		for _, call := range f.server.Calls() {
			if r, ok := call.Request.(*runtimeapi.CreateContainerRequest); ok && r.GetConfig().GetMetadata().GetAttempt() == 0 {
				m := r.GetConfig().GetMounts()[0]
				require.Equal(f, []string{ref, "app:1", "bin", ""}, []string{m.GetImage().GetImage(), m.GetImage().GetUserSpecifiedImage(), m.GetImageSubPath(), m.GetHostPath()})
				require.True(f, m.GetReadonly())
			}
		}
	})
}

// Status reports the runtime features that the Node object publishes.
func TestStatusFeatures(t *testing.T) {
	for flavor, want := range map[fakecri.Flavor]runtime.Status{
		fakecri.Containerd16: {},
		fakecri.Containerd24: {Handlers: []runtime.Handler{{UserNamespaces: true}}, SupplementalGroupsPolicy: true},
	} {
		withFake(t, fakecri.Options{Flavor: flavor, UserNamespaces: true}, runtime.Options{}, func(f fake) {
			got, err := f.Status(f.Context())
			require.NoError(f, err)
			require.Equal(f, want.Handlers, got.Handlers, flavor)
			require.Equal(f, want.SupplementalGroupsPolicy, got.SupplementalGroupsPolicy, flavor)
		})
	}
}
