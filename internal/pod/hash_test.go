package pod_test

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"nodelet.dev/nodelet/internal/pod"
)

// Running containers carry these hashes, so the expected values must never change (INV-21). A new algorithm needs a new
// hash version.
func TestContainerHashNeverChanges(t *testing.T) {
	for _, c := range []struct{ name, image, hash string }{
		{"web", "nginx:1.27", "v1-6fe2fc857c56a20f"},
		{"web", "nginx:1.28", "v1-ff47eb853c8f018a"},
		{"db", "nginx:1.27", "v1-3b4d9b526fc15865"},
		{"x", "registry.example/a/b@sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef", "v1-32fe8e944667c91a"},
		{"<&>", "ü\"\\", "v1-6fc3a952fbda9b1f"},
	} {
		require.Equal(t, c.hash, pod.ContainerHash(&corev1.Container{Name: c.name, Image: c.image}), "%s %s", c.name, c.image)
	}
}

// injected returns an injected container with many fields set.
func injected() *corev1.Container {
	return &corev1.Container{
		Name: "mesh", Image: "mesh:1", ImagePullPolicy: corev1.PullIfNotPresent, Command: []string{"run"},
		Env: []corev1.EnvVar{
			{Name: pod.InjectedEnv, Value: "true"},
			{Name: "MEMORY", ValueFrom: &corev1.EnvVarSource{ResourceFieldRef: &corev1.ResourceFieldSelector{Resource: "limits.memory", Divisor: resource.MustParse("1Mi")}}},
		},
		VolumeMounts: []corev1.VolumeMount{{Name: "a", MountPath: "/a"}},
		Resources: corev1.ResourceRequirements{Limits: corev1.ResourceList{
			corev1.ResourceCPU: resource.MustParse("0.5"), corev1.ResourceEphemeralStorage: *resource.NewQuantity(1<<30, resource.DecimalSI),
		}},
		ReadinessProbe: &corev1.Probe{PeriodSeconds: 3},
	}
}

// TestInjectedHash checks which fields of an injected container are hashed, and that the hash never changes (INV-21).
func TestInjectedHash(t *testing.T) {
	before := pod.ContainerHash(injected())
	require.Equal(t, "v1-f3042b59e52c98ac", before)
	for name, c := range map[string]struct {
		change func(c *corev1.Container)
		same   bool
	}{
		"unchanged":   {func(*corev1.Container) {}, true},
		"pull policy": {func(c *corev1.Container) { c.ImagePullPolicy = corev1.PullAlways }, true},
		"cpu":         {func(c *corev1.Container) { c.Resources.Limits[corev1.ResourceCPU] = resource.MustParse("2") }, true},
		"equivalent quantities": {func(c *corev1.Container) {
			c.Resources.Limits[corev1.ResourceEphemeralStorage] = resource.MustParse("1024Mi")
			c.Env[1].ValueFrom.ResourceFieldRef.Divisor = *resource.NewQuantity(1<<20, resource.DecimalSI)
		}, true},
		"image":         {func(c *corev1.Container) { c.Image = "mesh:2" }, false},
		"command":       {func(c *corev1.Container) { c.Command = nil }, false},
		"env":           {func(c *corev1.Container) { c.Env = append(c.Env, corev1.EnvVar{Name: "A"}) }, false},
		"divisor":       {func(c *corev1.Container) { c.Env[1].ValueFrom.ResourceFieldRef.Divisor = resource.MustParse("1") }, false},
		"mount":         {func(c *corev1.Container) { c.VolumeMounts[0].ReadOnly = true }, false},
		"probe":         {func(c *corev1.Container) { c.ReadinessProbe.PeriodSeconds = 4 }, false},
		"limit removed": {func(c *corev1.Container) { delete(c.Resources.Limits, corev1.ResourceCPU) }, false},
		"a new limit":   {func(c *corev1.Container) { c.Resources.Limits[corev1.ResourceMemory] = resource.MustParse("1Gi") }, false},
		"storage": {func(c *corev1.Container) {
			c.Resources.Limits[corev1.ResourceEphemeralStorage] = resource.MustParse("2Gi")
		}, false},
		"kind":         {func(c *corev1.Container) { c.RestartPolicy = new(corev1.ContainerRestartPolicyAlways) }, false},
		"not injected": {func(c *corev1.Container) { c.Env = c.Env[1:] }, false},
	} {
		t.Run(name, func(t *testing.T) {
			changed := injected()
			c.change(changed)
			original := changed.DeepCopy()
			require.Equal(t, c.same, pod.ContainerHash(changed) == before)
			require.Equal(t, original, changed, "hashing must not modify its input")
			text, err := json.Marshal(changed)
			require.NoError(t, err)
			var read corev1.Container
			require.NoError(t, json.Unmarshal(text, &read))
			require.Equal(t, pod.ContainerHash(changed), pod.ContainerHash(&read), "the hash survives a JSON round trip")
		})
	}
}

// Only the name and the image are hashed.
func TestContainerHashIgnoresOtherFields(t *testing.T) {
	plain := corev1.Container{Name: "web", Image: "nginx:1.27"}
	full := plain
	full.Command, full.Args, full.WorkingDir = []string{"a"}, []string{"b"}, "/w"
	full.Env = []corev1.EnvVar{{Name: "A", Value: "1"}}
	full.Resources.Limits = corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("1")}
	full.ImagePullPolicy, full.TerminationMessagePath = corev1.PullAlways, "/dev/termination-log"
	full.LivenessProbe = &corev1.Probe{PeriodSeconds: 3}
	require.Equal(t, pod.ContainerHash(&plain), pod.ContainerHash(&full))
}

func userPod() *corev1.Pod {
	p := &corev1.Pod{}
	p.Name, p.Namespace = "shop", "default"
	p.Spec.InitContainers = []corev1.Container{{Name: "migrate", Image: "migrate:1"}}
	p.Spec.Containers = []corev1.Container{{Name: "web", Image: "nginx:1.27", Command: []string{"run"}}}
	return p
}

// TestSpecHash checks which fields require replacing the pod.
func TestSpecHash(t *testing.T) {
	require.Equal(t, "v1-0f85e4626ba37756", pod.SpecHash(userPod()), "running sandboxes carry this hash: see TestContainerHashNeverChanges")
	grace := int64(3)
	for name, c := range map[string]struct {
		change func(*corev1.Pod)
		same   bool
	}{
		"labels":      {func(p *corev1.Pod) { p.Labels = map[string]string{"a": "b"} }, true},
		"image":       {func(p *corev1.Pod) { p.Spec.Containers[0].Image = "nginx:2" }, true},
		"init image":  {func(p *corev1.Pod) { p.Spec.InitContainers[0].Image = "migrate:2" }, true},
		"tolerations": {func(p *corev1.Pod) { p.Spec.Tolerations = []corev1.Toleration{{Key: "k"}} }, true},
		"deadline":    {func(p *corev1.Pod) { p.Spec.ActiveDeadlineSeconds = &grace }, true},
		"resources": {func(p *corev1.Pod) {
			p.Spec.Containers[0].Resources.Limits = corev1.ResourceList{"cpu": resource.MustParse("1")}
		}, true},
		"init resources": {func(p *corev1.Pod) {
			p.Spec.InitContainers[0].Resources.Limits = corev1.ResourceList{"cpu": resource.MustParse("1")}
		}, true},
		"ephemeral":       {func(p *corev1.Pod) { p.Spec.EphemeralContainers = []corev1.EphemeralContainer{{}} }, true},
		"command":         {func(p *corev1.Pod) { p.Spec.Containers[0].Command = []string{"walk"} }, false},
		"env":             {func(p *corev1.Pod) { p.Spec.Containers[0].Env = []corev1.EnvVar{{Name: "A"}} }, false},
		"host network":    {func(p *corev1.Pod) { p.Spec.HostNetwork = true }, false},
		"grace":           {func(p *corev1.Pod) { p.Spec.TerminationGracePeriodSeconds = &grace }, false},
		"added container": {func(p *corev1.Pod) { p.Spec.Containers = append(p.Spec.Containers, corev1.Container{Name: "b"}) }, false},
	} {
		t.Run(name, func(t *testing.T) {
			p := userPod()
			c.change(p)
			original := p.DeepCopy()
			require.Equal(t, c.same, pod.SpecHash(p) == pod.SpecHash(userPod()))
			require.Equal(t, original, p, "hashing must not modify its input")
		})
	}
}

// A missing hash, or one of another version, matches any hash.
func TestSameHash(t *testing.T) {
	for _, c := range []struct {
		a, b string
		same bool
	}{
		{"v1-aa", "v1-aa", true},
		{"v1-aa", "v1-bb", false},
		{"v1-aa", "v2-bb", true},
		{"v2-aa", "v1-aa", true},
		{"", "v1-aa", true},
		{"v1-aa", "", true},
		{"", "", true},
		{"1f2e3d4c", "v1-aa", true}, // written by another agent
		{"v1-a-b", "v1-a-c", false},
		{"v1", "v1-aa", true},
		{"v1-aa", "v1", true},
	} {
		require.Equal(t, c.same, pod.SameHash(c.a, c.b), "%q %q", c.a, c.b)
	}
}
