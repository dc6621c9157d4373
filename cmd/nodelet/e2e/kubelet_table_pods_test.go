package e2e

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"

	"nodelet.dev/nodelet/internal/test/testenv"
)

// tableDir has the table of containers that nodelet must run as the kubelet does. Its README describes the format.
const tableDir = "testdata/kubelet"

// tablePod is a pod of the table. Each of its containers is a row.
type tablePod struct {
	Name        string                     `json:"name"`
	Labels      map[string]string          `json:"labels"`
	Annotations map[string]string          `json:"annotations"`
	Spec        corev1.PodSpec             `json:"spec"`
	Differences map[string]tableDifference `json:"differences"` // by container
}

// tableDifference is a result in which nodelet differs from the kubelet on purpose.
type tableDifference struct {
	Result         string `json:"result"`
	Reason         string `json:"reason"`
	StandaloneOnly bool   `json:"standaloneOnly"`
}

func readTableFile(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(tableDir, name))
	require.NoError(t, err)
	return string(text)
}

func readTablePods(t *testing.T) []tablePod {
	t.Helper()
	files, err := os.ReadDir(filepath.Join(tableDir, "pods"))
	require.NoError(t, err)
	all := nestedMountPods(t)
	for _, file := range files {
		var pods []tablePod
		require.NoError(t, yaml.UnmarshalStrict([]byte(readTableFile(t, "pods/"+file.Name())), &pods), file.Name())
		all = append(all, pods...)
	}
	return all
}

// containers returns the init containers and the regular containers.
func (p *tablePod) containers() (all []*corev1.Container) {
	for _, list := range [][]corev1.Container{p.Spec.InitContainers, p.Spec.Containers} {
		for i := range list {
			all = append(all, &list[i])
		}
	}
	return all
}

// manifest returns the pod with the table's defaults.
func (p *tablePod) manifest(t *testing.T) string {
	t.Helper()
	full := tablePod{Spec: *p.Spec.DeepCopy()}
	full.Spec.NodeName, full.Spec.TerminationGracePeriodSeconds = "edge", new(int64(1))
	full.Spec.RestartPolicy = cmp.Or(full.Spec.RestartPolicy, corev1.RestartPolicyNever)
	for _, c := range full.containers() {
		c.Image = testenv.BusyboxImage
		if c.Command == nil {
			c.Command, c.Args = []string{"sh", "-c"}, []string{readTableFile(t, "functions.sh") + c.Args[0]}
		}
	}
	text, err := yaml.Marshal(corev1.Pod{
		APIVersion: "v1", Kind: "Pod",
		Name: p.Name, Labels: p.Labels, Annotations: p.Annotations, Spec: full.Spec,
	})
	require.NoError(t, err)
	return string(text)
}

// nestedMountPods returns a pod for each kind of outer volume, with a container for each kind of mount inside that volume.
func nestedMountPods(t *testing.T) (pods []tablePod) {
	t.Helper()
	outers := []struct {
		name, source string
		edited       string // the files after the edit, for a volume whose files the node writes
	}{
		{"config-map", "configMap: {name: edited}", "app.conf inner only-in-2 version"},
		{"secret", "secret: {secretName: edited}", "app.conf inner version"},
		{"projected", "projected: {sources: [{configMap: {name: edited}}]}", "app.conf inner only-in-2 version"},
		{"downward", `downwardAPI: {items: [{path: version, fieldRef: {fieldPath: "metadata.labels['version']"}}]}`, "inner version"},
		{"empty-dir", "emptyDir: {}", ""},
		{"host-path", "hostPath: {path: OUT/outer/CONTAINER, type: DirectoryOrCreate}", ""},
	}
	inners := []struct{ name, source, subPath, report string }{
		{"config-map", "configMap: {name: settings}", "", "show /outer/inner/app.conf"},
		{"secret", "secret: {secretName: tls}", "", "show /outer/inner/tls.key"},
		{"projected", "projected: {sources: [{secret: {name: tls}}]}", "", "show /outer/inner/tls.crt"},
		{"downward", "downwardAPI: {items: [{path: name, fieldRef: {fieldPath: metadata.name}}]}", "", "show /outer/inner/name"},
		{"empty-dir", "emptyDir: {}", "", "write /outer/inner/new"},
		{"host-path", "hostPath: {path: OUT/directory}", "", "show /outer/inner/file"},
		{"claim", "persistentVolumeClaim: {claimName: data}", "", "show /outer/inner/file"},
		{"key", "configMap: {name: settings}", "app.conf", "show /outer/inner"},
	}
	for _, outer := range outers {
		p := tablePod{Name: "in-" + outer.name, Labels: map[string]string{"version": "VERSION"}}
		wait := ""
		if outer.edited != "" {
			wait = "await_edit /outer/version; "
			p.Differences = map[string]tableDifference{"key": {
				Result: "/outer/inner: app; /outer: " + outer.edited + "; exit 0",
				Reason: "The kubelet makes every mount point a directory, so a file cannot be mounted there.",
			}}
		}
		addVolume := func(name, source string) {
			v := corev1.Volume{Name: name}
			require.NoError(t, yaml.UnmarshalStrict([]byte("{"+source+"}"), &v.VolumeSource))
			p.Spec.Volumes = append(p.Spec.Volumes, v)
		}
		for _, inner := range inners {
			addVolume("outer-"+inner.name, strings.ReplaceAll(outer.source, "CONTAINER", inner.name))
			addVolume(inner.name, inner.source)
			p.Spec.Containers = append(p.Spec.Containers, corev1.Container{
				Name: inner.name, Args: []string{wait + inner.report + "; list /outer"},
				VolumeMounts: []corev1.VolumeMount{
					{Name: "outer-" + inner.name, MountPath: "/outer"}, {Name: inner.name, MountPath: "/outer/inner", SubPath: inner.subPath},
				},
			})
		}
		pods = append(pods, p)
	}
	return pods
}

// createHostFiles creates what the table's host paths and PersistentVolumes name.
func createHostFiles(t *testing.T, out string) {
	t.Helper()
	for _, name := range []string{"file", "directory/file", "claim/file", "local/file"} {
		path := filepath.Join(out, name)
		require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
		require.NoError(t, os.WriteFile(path, fmt.Appendf(nil, "the host's %s", name), 0o600))
		require.NoError(t, os.Chmod(filepath.Dir(path), 0o755)) // regardless of the umask
		require.NoError(t, os.Chmod(path, 0o644))
	}
}
