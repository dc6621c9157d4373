package pod_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

func TestImagesOf(t *testing.T) {
	code := []corev1.VolumeMount{{Name: "code"}}
	injected := []corev1.EnvVar{{Name: pod.InjectedEnv, Value: pod.EnvTrue}}
	spec := &corev1.PodSpec{
		Volumes: []corev1.Volume{
			{Name: "code", EmptyDir: &corev1.EmptyDirVolumeSource{}},
			{Name: "host", HostPath: &corev1.HostPathVolumeSource{}},
			{Name: "plugins", Image: &corev1.ImageVolumeSource{Reference: "plugins:1"}},
			{Name: "theme", Image: &corev1.ImageVolumeSource{Reference: "theme:1"}},
		},
		InitContainers: []corev1.Container{
			{Name: "reader", Image: "reader:1", VolumeMounts: []corev1.VolumeMount{{Name: "code", ReadOnly: true}, {Name: "host"}}},
			{Name: "copy", Image: "copy:1", VolumeMounts: []corev1.VolumeMount{{Name: "code"}, {Name: "theme"}}},
			{Name: "logs", Image: "logs:1", VolumeMounts: code, RestartPolicy: new(corev1.ContainerRestartPolicyAlways)},
			{Name: "seed", Image: "seed:1", VolumeMounts: code, Env: injected},
		},
		Containers: []corev1.Container{
			{Name: "main", Image: "php:8", VolumeMounts: []corev1.VolumeMount{{Name: "code", ReadOnly: true}, {Name: "host"}, {Name: "plugins"}}},
		},
	}
	for name, want := range map[string]string{
		"reader": "reader=reader:1",
		"copy":   "copy+theme:1 copy=copy:1",
		"seed":   "seed=seed:1",
		"main":   "main+plugins:1 main+copy:1 main+theme:1 main=php:8",
	} {
		c, _ := pod.Find(spec, name)
		require.Equal(t, strings.Fields(want), pod.ImagesOf(spec, c))
	}
}

func TestNewImages(t *testing.T) {
	for name, c := range map[string]struct{ entries, known, want string }{
		"the same":                    {"db=pg:15 db+code:1", "db+code:1 db=pg:15", ""},
		"a first install":             {"db=pg:15 db+code:1", "", "pg:15 code:1"},
		"the image of another":        {"db=pg:17 backup=pg:17", "db=pg:15 backup=pg:17", "pg:17"},
		"the image of its source":     {"db=pg:17 db+pg:17", "db=pg:15 db+pg:17", "pg:17"},
		"another source":              {"db=pg:15 db+code:2", "db=pg:15 db+code:1", "code:2"},
		"an added source":             {"db=pg:15 db+code:1", "db=pg:15", "code:1"},
		"a new name":                  {"server=pg:15 server+code:1", "db=pg:15 db+code:1", ""},
		"a new name and image":        {"server=pg:17", "db=pg:15", "pg:17"},
		"the same as under 0.6.0":     {"db=pg:15 db+code:1", "pg:15", ""},
		"another than under 0.6.0":    {"db=pg:17 db+code:1", "pg:15", "pg:17"},
		"two lists that 0.6.0 stored": {"pg:15 pg:17", "pg:15", "pg:17"},
	} {
		require.Equal(t, c.want, strings.Join(pod.NewImages(strings.Fields(c.entries), strings.Fields(c.known)), " "), name)
	}
}
