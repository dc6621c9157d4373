package claims

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/yaml"

	"nodelet.dev/nodelet/internal/apis/pv"
	"nodelet.dev/nodelet/internal/pod"
)

// volume returns a ReadWriteOnce hostPath volume of 2Gi, changed by fields of its spec.
func volume(t *testing.T, name, spec string) *corev1.PersistentVolume {
	t.Helper()
	v := &corev1.PersistentVolume{}
	require.NoError(t, yaml.UnmarshalStrict(fmt.Appendf(nil, `{metadata: {name: %s, labels: {disk: %[1]s}},
  spec: {capacity: {storage: 2Gi}, accessModes: [ReadWriteOnce], hostPath: {path: /mnt/%[1]s}}}`, name), v))
	require.NoError(t, yaml.UnmarshalStrict([]byte("{"+spec+"}"), &v.Spec))
	return v
}

// claim returns a ReadWriteOnce claim of 2Gi, changed by fields of its spec.
func claim(t *testing.T, name, spec string) *corev1.PersistentVolumeClaim {
	t.Helper()
	c := &corev1.PersistentVolumeClaim{}
	require.NoError(t, yaml.UnmarshalStrict(fmt.Appendf(nil, `{metadata: {name: %s, namespace: default, annotations: {%s: app.yaml}},
  spec: {resources: {requests: {storage: 2Gi}}, accessModes: [ReadWriteOnce]}}`, name, pod.OriginAnnotation), c))
	require.NoError(t, yaml.UnmarshalStrict([]byte("{"+spec+"}"), &c.Spec))
	return c
}

func keyOf(name string) types.NamespacedName {
	return types.NamespacedName{Namespace: "default", Name: name}
}

func TestBind(t *testing.T) {
	const ssd, ref = "storageClassName: ssd", "claimRef: {namespace: default, name: db}"
	const affinity = ssd + ", nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: zone, operator: In, values: [%s]}]}]}}"
	volumeA := pv.Volume{Name: "a", Path: "/mnt/a"}
	for name, test := range map[string]struct {
		claim          string
		volumes        []string // named a, b, ...
		bound          map[string]pv.Volume
		directoryInUse bool
		refused        []RejectedVolume

		path, pending, warning string
	}{
		"no volumes":                             {claim: ssd},
		"another class":                          {claim: ssd, volumes: []string{"storageClassName: hdd"}},
		"class":                                  {claim: ssd, volumes: []string{"", ssd}, path: "/mnt/b"},
		"no class":                               {volumes: []string{ssd, ""}, path: "/mnt/b"},
		"no class and no volume is large enough": {volumes: []string{"capacity: {storage: 1Gi}"}},
		"smallest":                               {volumes: []string{"capacity: {storage: 9Gi}", "capacity: {storage: 3Gi}"}, path: "/mnt/b"},
		"too small":                              {claim: ssd, volumes: []string{ssd + ", capacity: {storage: 1Gi}"}, pending: "a has a capacity of 1Gi, less than the requested 2Gi"},
		"access mode":                            {claim: ssd + ", accessModes: [ReadWriteMany]", volumes: []string{ssd}, pending: "lacks access mode ReadWriteMany"},
		"selector":                               {claim: "selector: {matchLabels: {disk: b}}", volumes: []string{"", ""}, path: "/mnt/b"},
		"selector without volume":                {claim: "selector: {matchLabels: {disk: b}}", pending: "spec.selector"},
		"volumeName":                             {claim: "volumeName: b", volumes: []string{"", ""}, path: "/mnt/b"},
		"volumeName missing":                     {claim: "volumeName: b", volumes: []string{""}, pending: "no manifest declares PersistentVolume b"},
		"claimRef":                               {volumes: []string{"", ssd + ", " + ref}, path: "/mnt/b"},
		"claimRef to another claim":              {claim: ssd, volumes: []string{ssd + ", claimRef: {namespace: shop, name: db}"}, pending: `reserved for claim "shop/db"`},
		"node affinity matches":                  {claim: ssd, volumes: []string{fmt.Sprintf(affinity, "here")}, path: "/mnt/a"},
		"node affinity does not match":           {claim: ssd, volumes: []string{fmt.Sprintf(affinity, "there")}, pending: "nodeAffinity"},
		"volume rejected in the claim's file":    {refused: []RejectedVolume{{"nfs", "app.yaml"}}, pending: "nfs in app.yaml is refused"},
		"volume rejected in another file":        {refused: []RejectedVolume{{"nfs", "other.yaml"}}},
		"claim directory has data":               {directoryInUse: true},
		"claim directory has data and a volume matches":  {directoryInUse: true, volumes: []string{ref}, warning: "is not bound to PersistentVolume a"},
		"claim directory has data and volumeName is set": {directoryInUse: true, claim: "volumeName: a", warning: "keeps its own directory"},
		"a better volume appears":                        {bound: map[string]pv.Volume{"db": volumeA}, volumes: []string{ssd, ref}, path: "/mnt/a"},
		"bound volume is deleted":                        {bound: map[string]pv.Volume{"db": volumeA}, path: "/mnt/a", warning: "no manifest declares"},
		"volumeName changes":                             {bound: map[string]pv.Volume{"db": volumeA}, claim: "volumeName: b", volumes: []string{"", ""}, path: "/mnt/a", warning: "cannot change"},
		"path changes":                                   {bound: map[string]pv.Volume{"db": volumeA}, volumes: []string{"hostPath: {path: /new}"}, path: "/new"},
		"volume bound to a released claim":               {bound: map[string]pv.Volume{"old": volumeA}, claim: ssd, volumes: []string{ssd}, pending: "is bound to claim default/old"},
		"bound volume is renamed":                        {bound: map[string]pv.Volume{"old": {Name: "z", Path: "/mnt/a"}}, claim: ssd, volumes: []string{ssd}, pending: "is bound to claim default/old"},
	} {
		t.Run(name, func(t *testing.T) {
			in := Input{Node: &corev1.Node{}, Bound: map[types.NamespacedName]pv.Volume{}, DirectoryInUse: map[types.NamespacedName]bool{keyOf("db"): test.directoryInUse}}
			in.Node.Labels = map[string]string{"zone": "here"}
			in.Claims, in.Rejected = append(in.Claims, claim(t, "db", test.claim)), test.refused
			for i, spec := range test.volumes {
				in.Volumes = append(in.Volumes, volume(t, string(rune('a'+i)), spec))
			}
			for name, v := range test.bound {
				in.Bound[keyOf(name)] = v
			}
			got := Bind(in)[keyOf("db")]
			require.Equal(t, test.path, got.Volume.Path)
			require.Contains(t, got.Pending, test.pending)
			require.Contains(t, got.Warning, test.warning)
			require.Equal(t, []bool{test.pending == "", test.warning == ""}, []bool{got.Pending == "", got.Warning == ""}, "%+v", got)
		})
	}
}

func TestVolumeHasOneClaim(t *testing.T) {
	got := Bind(Input{
		Claims:  []*corev1.PersistentVolumeClaim{claim(t, "first", ""), claim(t, "second", `storageClassName: ""`), claim(t, "named", "volumeName: a")},
		Volumes: []*corev1.PersistentVolume{volume(t, "a", ""), volume(t, "b", "")},
	})
	require.Equal(t, "a", got[keyOf("named")].Volume.Name)
	require.Equal(t, "b", got[keyOf("first")].Volume.Name)
	require.Equal(t, "PersistentVolume a is requested by claim default/named; PersistentVolume b is bound to claim default/first", got[keyOf("second")].Pending)
}

func TestTooManyVolumesLeaveNewClaimsPending(t *testing.T) {
	got := Bind(Input{
		Claims: []*corev1.PersistentVolumeClaim{claim(t, "db", "")}, Volumes: slices.Repeat([]*corev1.PersistentVolume{volume(t, "a", "")}, VolumesMax+1),
	})
	require.Contains(t, got[keyOf("db")].Pending, "the limit is 1000")
}
