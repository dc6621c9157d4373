package injection_test

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/injection"
)

func setOf(t *testing.T, spec string) *kruise.SidecarSet {
	t.Helper()
	s := &kruise.SidecarSet{}
	require.NoError(t, yaml.UnmarshalStrict([]byte(spec), &s.Spec))
	return s
}

func TestMatches(t *testing.T) {
	namespaces := injection.Namespaces{"shop": {"team": "a"}, "own": {corev1.LabelMetadataName: "other"}}
	web := func(namespace string) *corev1.Pod {
		return &corev1.Pod{Namespace: namespace, Labels: map[string]string{"app": "web"}}
	}
	const app = "selector: {matchLabels: {app: web}}\n"
	for name, c := range map[string]struct {
		spec string
		pod  *corev1.Pod
		want bool
	}{
		"by label":                                 {app, web("shop"), true},
		"another label":                            {"selector: {matchLabels: {app: db}}", web("shop"), false},
		"by expression":                            {"selector: {matchExpressions: [{key: app, operator: In, values: [db, web]}]}", web("shop"), true},
		"empty selector":                           {"selector: {}", web("shop"), false},
		"no selector":                              {"", web("shop"), false},
		"by a label of the namespace":              {app + "namespaceSelector: {matchLabels: {team: a}}", web("shop"), true},
		"namespace lacks the label":                {app + "namespaceSelector: {matchLabels: {team: a}}", web("bar"), false},
		"by the name of the namespace":             {app + "namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: bar}}", web("bar"), true},
		"no namespace is the default one":          {app + "namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: default}}", web(""), true},
		"the name label cannot be overridden":      {app + "namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: other}}", web("own"), false},
		"empty namespace selector matches nothing": {app + "namespaceSelector: {}", web("shop"), false},
	} {
		t.Run(name, func(t *testing.T) {
			require.Equal(t, c.want, injection.Matches(setOf(t, c.spec), c.pod, namespaces))
		})
	}
}

// Selectors overlap unless they are provably disjoint.
func TestOverlap(t *testing.T) {
	for name, c := range map[string]struct {
		a, b string
		want bool
	}{
		"equal":                           {"{matchLabels: {a: b}}", "{matchLabels: {a: b}}", true},
		"another value":                   {"{matchLabels: {a: b}}", "{matchLabels: {a: c}}", false},
		"another key":                     {"{matchLabels: {a: b}}", "{matchLabels: {c: d}}", true},
		"one of two keys differs":         {"{matchLabels: {a: b, c: d}}", "{matchLabels: {a: b, c: e}}", false},
		"lists with a value in common":    {"{matchExpressions: [{key: a, operator: In, values: [b, c]}]}", "{matchExpressions: [{key: a, operator: In, values: [c, d]}]}", true},
		"disjoint lists":                  {"{matchExpressions: [{key: a, operator: In, values: [b]}]}", "{matchExpressions: [{key: a, operator: In, values: [c, d]}]}", false},
		"all values forbidden":            {"{matchLabels: {a: b}}", "{matchExpressions: [{key: a, operator: NotIn, values: [b, c]}]}", false},
		"NotIn excludes only some values": {"{matchExpressions: [{key: a, operator: In, values: [b, d]}]}", "{matchExpressions: [{key: a, operator: NotIn, values: [b, c]}]}", true},
		"DoesNotExist and a value":        {"{matchExpressions: [{key: a, operator: DoesNotExist}]}", "{matchLabels: {a: b}}", false},
		"DoesNotExist and Exists":         {"{matchExpressions: [{key: a, operator: DoesNotExist}]}", "{matchExpressions: [{key: a, operator: Exists}]}", false},
		"DoesNotExist and NotIn":          {"{matchExpressions: [{key: a, operator: DoesNotExist}]}", "{matchExpressions: [{key: a, operator: NotIn, values: [b]}]}", true},
		"Exists and a value":              {"{matchExpressions: [{key: a, operator: Exists}]}", "{matchLabels: {a: b}}", true},
		"both NotIn":                      {"{matchExpressions: [{key: a, operator: NotIn, values: [b]}]}", "{matchExpressions: [{key: a, operator: NotIn, values: [c]}]}", true},
		"both DoesNotExist":               {"{matchExpressions: [{key: a, operator: DoesNotExist}]}", "{matchExpressions: [{key: a, operator: DoesNotExist}]}", true},
		"an invalid selector overlaps":    {"{matchExpressions: [{key: a, operator: Never}]}", "{matchLabels: {a: b}}", true},
	} {
		t.Run(name, func(t *testing.T) {
			a, b := setOf(t, "selector: "+c.a), setOf(t, "selector: "+c.b)
			require.Equal(t, c.want, injection.Overlap(a, b))
			require.Equal(t, c.want, injection.Overlap(b, a))
			first := setOf(t, "selector: {matchLabels: {x: y}}\nnamespaceSelector: "+c.a)
			second := setOf(t, "selector: {matchLabels: {x: y}}\nnamespaceSelector: "+c.b)
			require.Equal(t, c.want, injection.Overlap(first, second))
			second.Spec.NamespaceSelector = nil
			require.True(t, injection.Overlap(first, second))
		})
	}
}

// TestHash checks which fields each hash covers.
func TestHash(t *testing.T) {
	const base = `
selector: {matchLabels: {app: web}}
volumes: [{name: v, emptyDir: {}}]
containers: [{name: mesh, image: "mesh:1", env: [{name: A, value: b}]}]
initContainers: [{name: seed, image: "seed:1"}]
`
	first := setOf(t, base)
	require.Regexp(t, "^[bcdfghjklmnpqrstvwxz2456789]{64}$", injection.Hash(first))
	for name, c := range map[string]struct {
		change                               func(s *kruise.Spec)
		hashChanges, hashWithoutImageChanges bool // whether Hash and HashWithoutImage change
	}{
		"nothing":               {func(*kruise.Spec) {}, false, false},
		"an image":              {func(s *kruise.Spec) { s.Containers[0].Image = "mesh:2" }, true, false},
		"an env variable":       {func(s *kruise.Spec) { s.Containers[0].Env[0].Value = "c" }, true, true},
		"podInjectPolicy":       {func(s *kruise.Spec) { s.Containers[0].PodInjectPolicy = kruise.AfterApp }, true, true},
		"the empty image":       {func(s *kruise.Spec) { s.Containers[0].UpgradeStrategy.HotUpgradeEmptyImage = "empty:1" }, true, true},
		"shared volumes":        {func(s *kruise.Spec) { s.Containers[0].ShareVolumePolicy.Type = kruise.ShareEnabled }, true, true},
		"resourcesPolicy":       {func(s *kruise.Spec) { s.Containers[0].ResourcesPolicy = &kruise.ResourcesPolicy{} }, true, true},
		"a plain init image":    {func(s *kruise.Spec) { s.InitContainers[0].Image = "seed:2" }, false, false},
		"a volume":              {func(s *kruise.Spec) { s.Volumes = nil }, false, false},
		"the strategy":          {func(s *kruise.Spec) { s.UpdateStrategy.Paused = true }, false, false},
		"customVersion":         {func(s *kruise.Spec) { s.CustomVersion = "2" }, false, false},
		"patchPodMetadata":      {func(s *kruise.Spec) { s.PatchPodMetadata = []kruise.MetadataPatch{{}} }, false, false},
		"another container":     {func(s *kruise.Spec) { s.Containers = append(s.Containers, kruise.Container{}) }, true, true},
		"a native init sidecar": {func(s *kruise.Spec) { s.InitContainers[0].RestartPolicy = new(corev1.ContainerRestartPolicyAlways) }, true, true},
	} {
		t.Run(name, func(t *testing.T) {
			s := setOf(t, base)
			c.change(&s.Spec)
			require.Equal(t, c.hashChanges, injection.Hash(s) != injection.Hash(first))
			require.Equal(t, c.hashWithoutImageChanges, injection.HashWithoutImage(s) != injection.HashWithoutImage(first))
		})
	}
	native := setOf(t, base+"customVersion: a\n")
	native.Spec.InitContainers[0].RestartPolicy = new(corev1.ContainerRestartPolicyAlways)
	other := setOf(t, base)
	other.Spec.InitContainers[0].RestartPolicy = new(corev1.ContainerRestartPolicyAlways)
	other.Spec.InitContainers[0].Image = "seed:2"
	require.NotEqual(t, injection.Hash(native), injection.Hash(other))
	require.Equal(t, injection.HashWithoutImage(native), injection.HashWithoutImage(other))
	native.Spec.Containers, other = nil, setOf(t, base)
	other.Spec.Containers, other.Spec.InitContainers = []kruise.Container{}, native.Spec.InitContainers
	require.Equal(t, injection.Hash(native), injection.Hash(other), "an empty list equals nil")
	text, err := json.Marshal(first.Spec.Containers)
	require.NoError(t, err)
	require.NotContains(t, string(text), "shareVolume", "unset fields must be omitted, or new fields would change old hashes")
}
