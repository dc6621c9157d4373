package apis

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/pod"
)

func loadSidecarSet(t *testing.T, file string) (written, defaulted *kruise.SidecarSet) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("testdata", "sidecarsets", file))
	require.NoError(t, err)
	documents, errs := decodeAll(text)
	require.Empty(t, errs)
	require.Len(t, documents, 1)
	require.Equal(t, KindSidecarSet, documents[0].Kind)
	written = as[*kruise.SidecarSet](t, documents[0].Object)
	require.Equal(t, kruise.V1Beta1, written.APIVersion)
	before := written.DeepCopy()
	defaulted = as[*kruise.SidecarSet](t, DefaultObject(written))
	require.Equal(t, before, written, "the input must not be modified")
	require.Empty(t, ValidateObject(defaulted))
	require.Equal(t, defaulted, DefaultObject(defaulted), "defaulting must be idempotent")
	return written, defaulted
}

// Realistic manifests are accepted in both API versions.
func TestSidecarSets(t *testing.T) {
	_, cold := loadSidecarSet(t, "cold-v1beta1.yaml")
	require.Equal(t, "2024-05", cold.Spec.CustomVersion)
	shipper := cold.Spec.Containers[0]
	require.Equal(t, []string{"SERVICE_NAME", "SERVICE_ZONE"}, shipper.TransferEnv[0].EnvNames)
	require.Equal(t, kruise.ShareEnabled, shipper.ShareVolumePolicy.Type)
	// Pod defaults are applied before hashing.
	require.Equal(t, corev1.PullIfNotPresent, shipper.ImagePullPolicy)
	require.Equal(t, corev1.ProtocolTCP, shipper.Ports[0].Protocol)
	require.Equal(t, int32(10), shipper.ReadinessProbe.PeriodSeconds)
	require.Equal(t, corev1.TerminationMessagePathDefault, shipper.TerminationMessagePath)
	require.Equal(t, int32(0o644), *cold.Spec.Volumes[0].ConfigMap.DefaultMode)

	written, alpha := loadSidecarSet(t, "cold-v1alpha1.yaml")
	require.Equal(t, &metav1.LabelSelector{MatchLabels: map[string]string{corev1.LabelMetadataName: "shop"}}, alpha.Spec.NamespaceSelector)
	require.Equal(t, "v7", alpha.Spec.CustomVersion)
	require.Equal(t, map[string]string{"team": "platform"}, alpha.Labels)
	require.Empty(t, written.Spec.Containers[0].ImagePullPolicy)
	require.Equal(t, corev1.PullAlways, alpha.Spec.Containers[0].ImagePullPolicy, "an image without a tag")
	require.Equal(t, corev1.PullIfNotPresent, alpha.Spec.InitContainers[0].ImagePullPolicy)
	require.Equal(t, kruise.AfterApp, alpha.Spec.InitContainers[0].PodInjectPolicy)

	_, hot := loadSidecarSet(t, "hot-v1alpha1.yaml")
	require.Equal(t, kruise.UpgradeStrategy{UpgradeType: kruise.HotUpgrade, HotUpgradeEmptyImage: "registry.example/mesh/empty:v1"}, hot.Spec.Containers[0].UpgradeStrategy)

	_, native := loadSidecarSet(t, "native-v1beta1.yaml")
	require.Equal(t, corev1.ContainerRestartPolicyAlways, *native.Spec.InitContainers[0].RestartPolicy)
}

// Making a default explicit does not change the revision.
func TestExplicitDefaultsDoNotChangeHash(t *testing.T) {
	_, a := loadSidecarSet(t, "cold-v1beta1.yaml")
	text, err := os.ReadFile(filepath.Join("testdata", "sidecarsets", "cold-v1beta1.yaml"))
	require.NoError(t, err)
	documents, errs := decodeAll([]byte(strings.Replace(string(text), "name: shipper\n", "name: shipper\n    imagePullPolicy: IfNotPresent\n    terminationMessagePolicy: File\n", 1)))
	require.Empty(t, errs)
	b := as[*kruise.SidecarSet](t, DefaultObject(documents[0].Object))
	require.Equal(t, a.Spec, b.Spec, "the hash covers the defaulted spec")
}

// Unknown fields are reported in both API versions.
func TestDecodeSidecarSetErrors(t *testing.T) {
	for name, c := range map[string]struct{ version, spec, want string }{
		"unknown":                     {"v1beta1", "\n  selektor: {}", `cannot decode SidecarSet "mesh" at line 5: spec.selektor: unknown field; did you mean "selector"?`},
		"unknown in a container":      {"v1alpha1", "\n  containers:\n  - name: a\n    imagePulPolicy: Always", `at line 7: spec.containers[0].imagePulPolicy: unknown field; did you mean "imagePullPolicy"?`},
		"unknown in a sidecar policy": {"v1beta1", "\n  containers:\n  - name: a\n    shareVolumePolicy: {kind: enabled}", `at line 7: spec.containers[0].shareVolumePolicy.kind: unknown field`},
		"v1alpha1 field in v1beta1":   {"v1beta1", "\n  namespace: shop", `at line 5: spec.namespace: unknown field`},
		"v1beta1 field in v1alpha1":   {"v1alpha1", "\n  customVersion: seven", `at line 5: spec.customVersion: unknown field in apps.kruise.io/v1alpha1: there it is the label apps.kruise.io/sidecarset-custom-version`},
		"type":                        {"v1alpha1", "\n  updateStrategy:\n    paused: perhaps", `at line 6: spec.updateStrategy.paused: must be true or false, got string`},
	} {
		t.Run(name, func(t *testing.T) {
			documents, errs := decodeAll([]byte("apiVersion: apps.kruise.io/" + c.version + "\nkind: SidecarSet\nmetadata: {name: mesh}\nspec:" + c.spec + "\n"))
			require.Empty(t, documents)
			require.NotEmpty(t, errs)
			require.Contains(t, errs[0].Error(), c.want)
		})
	}
}

// Pod validation applies to a set's containers and volumes, with the set's field paths.
func TestValidateSidecarSet(t *testing.T) {
	one := "containers: [{name: c, image: x}]\n"
	for name, c := range map[string]struct{ spec, want string }{
		"valid":                    {one, ""},
		"init containers alone":    {"initContainers: [{name: app, image: x}]", ""},
		"no image":                 {"containers: [{name: c}]", "spec.containers[0].image: Required value"},
		"an image with a space":    {"containers: [{name: c, image: ' x'}]", `spec.containers[0].image: Invalid value: " x"`},
		"invalid name":             {"initContainers: [{name: C_1, image: x}]", `spec.initContainers[0].name: Invalid value: "C_1"`},
		"duplicate sidecars":       {"containers: [{name: c, image: x}, {name: c, image: z}]", `spec.containers[1].name: Duplicate value: "c"`},
		"duplicate container name": {"initContainers: [{name: c, image: x}]\n" + one, `spec.initContainers[0].name: Duplicate value: "c"`},
		"missing volume":           {"containers: [{name: c, image: x, volumeMounts: [{name: v, mountPath: /v}]}]", `spec.containers[0].volumeMounts[0].name: Not found: "v"`},
		"two mounts at one path":   {"containers: [{name: c, image: x, volumeMounts: [{name: v, mountPath: /v}, {name: v, mountPath: /v}]}]\nvolumes: [{name: v, emptyDir: {}}]", `spec.containers[0].volumeMounts[1].mountPath: Invalid value: "/v": must be unique`},
		"mount at a device path": {
			"containers: [{name: c, image: x, volumeMounts: [{name: v, mountPath: /v}], volumeDevices: [{name: w, devicePath: /v}]}]\nvolumes: [{name: v, emptyDir: {}}, {name: w, persistentVolumeClaim: {claimName: w}}]",
			`spec.containers[0].volumeMounts[0].mountPath: Invalid value: "/v": must not already exist as a path in volumeDevices`,
		},
		"duplicate volumes":          {one + "volumes: [{name: v, emptyDir: {}}, {name: v, emptyDir: {}}]", `spec.volumes[1].name: Duplicate value: "v"`},
		"relative hostPath":          {one + "volumes: [{name: v, hostPath: {path: ../x}}]", "spec.volumes[0].hostPath.path"},
		"a downward volume":          {one + "volumes: [{name: v, downwardAPI: {items: [{path: labels, fieldRef: {fieldPath: metadata.labels}}]}}]", ""},
		"a probe":                    {"containers: [{name: c, image: x, livenessProbe: {tcpSocket: {port: 0}}}]", "spec.containers[0].livenessProbe.tcpSocket.port: Invalid value: 0"},
		"probe on an init container": {"initContainers: [{name: c, image: x, livenessProbe: {tcpSocket: {port: 1}}}]", "spec.initContainers[0].livenessProbe: Forbidden"},
		"unsupported field":          {"containers: [{name: c, image: x, volumeDevices: [{name: w, devicePath: /v}]}]\nvolumes: [{name: w, persistentVolumeClaim: {claimName: w}}]", "spec.containers[0].volumeDevices: Forbidden: not supported yet: block volumes"},
		"unsupported volume plugin":  {one + "volumes: [{name: v, fc: {wwids: [a]}}]", "spec.volumes[0].fc: Forbidden: not supported yet: storage plug-ins"},
		"SidecarSet-specific rule":   {"containers: [{name: c, image: x, podInjectPolicy: Middle}]", `spec.containers[0].podInjectPolicy: Unsupported value: "Middle"`},
	} {
		t.Run(name, func(t *testing.T) {
			text := "apiVersion: apps.kruise.io/v1beta1\nkind: SidecarSet\nmetadata: {name: Mesh}\nspec:\n" + indent("selector: {matchLabels: {app: web}}\n"+c.spec)
			documents, errs := decodeAll([]byte(text))
			require.Empty(t, errs)
			var messages []string
			for _, e := range ValidateObject(DefaultObject(documents[0].Object)) {
				messages = append(messages, e.Error())
			}
			if c.want == "" {
				require.Empty(t, messages)
				return
			}
			require.Contains(t, strings.Join(messages, "\n"), c.want)
		})
	}
	_, hot := loadSidecarSet(t, "hot-v1alpha1.yaml")
	hot.Annotations = map[string]string{kruise.AnnotationStandbyOverrides: `{"proxy": {"livenessProbe": {"tcpSocket": {"port": 0}}}}`}
	require.ErrorContains(t, ValidateObject(hot).ToAggregate(), "metadata.annotations[nodelet.dev/empty-slot]: Invalid value: ")
	require.ErrorContains(t, ValidateObject(hot).ToAggregate(), ".livenessProbe.tcpSocket.port: Invalid value: 0")
	hot.Annotations[kruise.AnnotationStandbyOverrides] = `{"proxy": {"resources": {"requests": {"cpu": "1m"}}}}`
	require.Empty(t, ValidateObject(hot))
	_, cold := loadSidecarSet(t, "cold-v1beta1.yaml")
	require.Empty(t, SidecarSetNoEffectMessages(cold))
	cold.Spec.Containers[0].ShareVolumeDevicePolicy = &kruise.SharePolicy{Type: kruise.ShareDisabled}
	require.Empty(t, SidecarSetNoEffectMessages(cold))
	cold.Spec.Containers[0].ShareVolumeDevicePolicy.Type = kruise.ShareEnabled
	require.Equal(t, []string{"spec.containers[0].shareVolumeDevicePolicy has no effect: pods of this node have no block devices that could be shared"}, SidecarSetNoEffectMessages(cold))
	documents, errs := decodeAll([]byte("apiVersion: apps.kruise.io/v1beta1\nkind: SidecarSet\nmetadata: {labels: {a: '*'}}\nspec: {selector: {matchLabels: {app: web}}, containers: [{name: c, image: x}]}\n"))
	require.Empty(t, errs)
	list := ValidateObject(DefaultObject(documents[0].Object))
	require.Len(t, list, 2, list)
	require.Equal(t, "metadata.labels", list[0].Field)
	require.Equal(t, "metadata.name", list[1].Field)
}

// ValidateObject decides whether a stored set is loaded, and earlier nodelet versions stored this one.
func TestUninjectableSetStillLoads(t *testing.T) {
	for d, err := range Decode([]byte(`{apiVersion: apps.kruise.io/v1beta1, kind: SidecarSet, metadata: {name: mesh}, spec: {
selector: {matchLabels: {app: web}}, containers: [{name: proxy, image: x, ports: [{containerPort: 80, hostPort: 80}],
upgradeStrategy: {upgradeType: HotUpgrade, hotUpgradeEmptyImage: e}}]}}`)) {
		require.Nil(t, err)
		set, ok := DefaultObject(d.Object).(*kruise.SidecarSet)
		require.True(t, ok)
		require.Empty(t, ValidateObject(set))
		require.ErrorContains(t, ValidateInjectable(set).ToAggregate(), "spec.containers[0].ports[0].hostPort: Forbidden")
	}
}

func TestPodDependentAnnotationPatchIsInjectable(t *testing.T) {
	_, set := loadSidecarSet(t, "hot-v1alpha1.yaml")
	set.Spec.PatchPodMetadata = []kruise.MetadataPatch{{
		Annotations: map[string]string{pod.RestartOnChangeAnnotation: "proxy", pod.InPlaceGraceAnnotation: "5"},
	}}
	require.Empty(t, ValidateInjectable(set))
}

func TestDrainSeconds(t *testing.T) {
	for _, c := range []struct{ file, value, want string }{
		{"hot-v1alpha1.yaml", "10m", "must be a number of seconds"},
		{"hot-v1alpha1.yaml", "86401", "must be at most 86400"},
		{"cold-v1beta1.yaml", "60", "no container with upgradeType HotUpgrade"},
	} {
		_, set := loadSidecarSet(t, c.file)
		set.Annotations = map[string]string{kruise.AnnotationDrain: c.value}
		require.ErrorContains(t, ValidateObject(set).ToAggregate(), c.want)
	}
}

func TestUnknownSetAnnotation(t *testing.T) {
	_, set := loadSidecarSet(t, "hot-v1alpha1.yaml")
	set.Annotations = map[string]string{"nodelet.dev/drain": "5", kruise.AnnotationDrain: "5", pod.OriginAnnotation: "/a", "team": "a"}
	ignored := IgnoredFields(set)
	require.Len(t, ignored, 1)
	require.Equal(t, "metadata.annotations[nodelet.dev/drain]", ignored[0].Field)
}
