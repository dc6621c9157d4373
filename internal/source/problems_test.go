package source

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/objects"
)

func TestSeverities(t *testing.T) {
	volume := func(spec string) string { return document("v1", "PersistentVolume", "v", volumeSpec+spec) }
	pod := func(spec string) string {
		return document("v1", "Pod", "p", "containers: [{name: c, image: i}], "+spec)
	}
	rc := func(name, spec string) string { return document("v1", "ReplicationController", name, spec) }
	for _, tt := range []struct{ severity, message, text string }{
		{"", "", volume("hostPath: {path: /d}, storageClassName: nodelet.dev/local")},
		{"", "", volume("local: {path: /d}, nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: a, operator: Exists}]}]}}")},
		{"error", "fc volumes", volume("fc: {wwids: [d]}")},
		{"error", "block volumes", volume("hostPath: {path: /d}, volumeMode: Block")},
		{"error", "absolute path", volume("hostPath: {path: d}")},
		{"info", "always retained", volume("hostPath: {path: /d}, persistentVolumeReclaimPolicy: Delete")},
		{"warning", "mountOptions", volume("local: {path: /d}, mountOptions: [ro], nodeAffinity: {required: {nodeSelectorTerms: [{}]}}")},
		{"info", "always retained", statefulSet("s", "persistentVolumeClaimRetentionPolicy: {whenScaled: Delete}, ", "data")},

		{"info", "Namespace a", document("v1", "Namespace", "a", "")},
		{"", "", document("networking.k8s.io/v1", "NetworkPolicy", "a", "")},
		{"warning", "spec: unknown field", document("rbac.authorization.k8s.io/v1", "RoleBinding", "system:a", "")},
		{"warning", "must have a valid group", document("apiextensions.k8s.io/v1", "CustomResourceDefinition", "a", "")},
		{"warning", "Device default/a", document("example.com/v1", "Device", "a", "")},
		{"warning", "AllowList default/a", document("example.com/v1", "AllowList", "a", "")},
		{"warning", "defines Service.serving.knative.dev", document("serving.knative.dev/v1", "Service", "a", "")},
		{"warning", "no IPv6", document("v1", "Service", "a", "ports: [{port: 1}], ipFamilies: [IPv4, IPv6]")},
		{"warning", "ipFamilyPolicy is ignored", document("v1", "Service", "a", "ports: [{port: 1}], ipFamilyPolicy: RequireDualStack")},
		{"warning", "externalIPs is ignored and needs a cluster", document("v1", "Service", "a", "ports: [{port: 1}], externalIPs: [192.0.2.1]")},
		{"info", "loadBalancerIP has no effect", document("v1", "Service", "a", "ports: [{port: 1}], loadBalancerIP: 192.0.2.1")},
		{"", "", pod("serviceAccountName: robot")},
		{"", "", pod("serviceAccountName: robot, automountServiceAccountToken: false")},
		{"error", `did you mean "Deployment"`, document("apps/v1", "Deploymnt", "a", "")},
		{"error", "use apps/v1", document("extensions/v1beta1", "Deployment", "a", "")},
		{"error", "has no version", document("apps.kruse.io/v1alpha1", "SidecarSet", "a", "")},

		{"", "", rc("a", template)},
		{"error", "spec.template", rc("a", "")},
		{"error", "spec.replicas", rc("a", "replicas: -1, "+template)},
		{"error", "volumeClaimTemplates[0].metadata.name", statefulSet("s", "", "../up")},
		{"error", "metadata.name", document("v1", "Namespace", "../up", "")},
		{"error", `a\nb`, document("batch/v1", "Job", `"a\nb"`, jobTemplate)},
		{"error", "options[0].value", pod(`dnsConfig: {options: [{name: ndots, value: "1\nnameserver 192.0.2.1"}]}`)},

		{"", "", deployment("a", 1000, "i")},
		{"error", "spec.replicas: Forbidden: the workload would have 1001 pods; the limit is 1000", deployment("a", 1001, "i")},
		{"error", "32 MiB", deployment("a", 1000, strings.Repeat("i", 40000))},
		{"error", "1002 claims", statefulSet("s", "replicas: 501, ", "a", "b")},
		{"error", "the limit", rc("a", "replicas: 2147483647, "+template)},
		{"error", "spec.parallelism", document("batch/v1", "Job", "a", "parallelism: 1000000, "+jobTemplate)},
		{"error", "spec.jobTemplate.spec.parallelism", document("batch/v1", "CronJob", "a", "schedule: '@daily', jobTemplate: {spec: {parallelism: 1000000, "+jobTemplate+"}}")},
	} {
		t.Run(tt.message, func(t *testing.T) {
			m, severity := Parse("/m", []byte(tt.text)), ""
			m.Problems = append(m.Problems, CompatibilityWarnings(append(m.Objects, m.StoredOnly...), false)...)
			switch {
			case len(m.Errors()) > 0:
				severity = "error"
			case slices.ContainsFunc(m.Problems, objects.Problem.Warning):
				severity = "warning"
			case len(m.Problems) > 0:
				severity = "info"
			}
			require.Equal(t, tt.severity, severity, messages(m.Problems))
			require.Contains(t, messages(m.Problems), tt.message)
		})
	}
}

func TestExportedVolume(t *testing.T) {
	text := document("v1", "PersistentVolume", "v, namespace: x", volumeSpec+"hostPath: {path: /d}, claimRef: {namespace: a, name: b, uid: u, resourceVersion: '1'}")
	s := loadManifest(newLastGoodStore(objects.FileSource, nil), "/m", text+"status: {phase: Bound}\n")
	require.Empty(t, s.Problems)
	require.Empty(t, objects.OfType[*corev1.PersistentVolume](s.Objects)[0].Namespace)
	require.Empty(t, objects.OfType[*corev1.PersistentVolume](s.Objects)[0].Status)
	require.Equal(t, &corev1.ObjectReference{Namespace: "a", Name: "b"}, objects.OfType[*corev1.PersistentVolume](s.Objects)[0].Spec.ClaimRef)
}

func TestProblemLimitHidesNoWarningOrVolume(t *testing.T) {
	var b strings.Builder
	for i := range problemsMax + 5 {
		b.WriteString("---\n{}\n" + document("v1", "Service", fmt.Sprint("s", i), "ports: [{port: 1}], externalIPs: [192.0.2.1]"))
	}
	b.WriteString(document("v1", "PersistentVolume", "v", volumeSpec+"fc: {wwids: [d]}") + document("v1", "ResourceQuota", "a", ""))
	problems := Parse("/m", []byte(b.String())).Problems
	require.Contains(t, messages(problems), "and 5 more warnings")
	require.Contains(t, messages(problems), "ResourceQuota a: not enforced")
	require.True(t, slices.ContainsFunc(problems, func(p objects.Problem) bool { return p.Kind == apis.KindPersistentVolume && p.Object.Name == "v" }))
}

// An HTTP response that is not a manifest must not remove pods (INV-25).
func TestNonManifestResponseKeepsLastGood(t *testing.T) {
	p := &fakeHandler{}
	server := httptest.NewServer(p)
	defer server.Close()
	f := fetcher{url: server.URL, origin: server.URL, client: server.Client(), lastGood: newLastGoodStore(HTTPName, nil)}
	afterGood := func(body string) (s objects.Set) {
		for _, text := range []string{manifest("a", "i"), body} {
			p.set(http.StatusOK, text)
			s, _ = f.poll(t.Context(), true)
		}
		return s
	}
	const list = "apiVersion: v1\nkind: List\n"
	for _, body := range []string{
		`{"kind":"Status","apiVersion":"v1","status":"Failure"}`, `{"kind":"Table","apiVersion":"meta.k8s.io/v1","rows":[]}`,
		`{"kind":"Error","apiVersion":"example.com/v1"}`, `{"kind":"APIGroupList","apiVersion":"v1","groups":[]}`, "[]", "null",
		list, list + "items:\n", list + "metadata: {name: l}\n", list + "items: [{apiVersion: v1, kind: Status}]",
	} {
		require.Regexp(t, `^a=i !\w+\(kept\)`, summary(afterGood(body)), body)
	}
	for _, body := range []string{list + "items: []", list + "items: null", document("v1", "Namespace", "a", "")} {
		s := afterGood(body)
		require.Empty(t, s.Pods, body)
		require.Empty(t, s.IncompleteOrigins, body)
	}
}

func TestFilesThatAreNotManifests(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"retired.yaml.off", "x.yaml.disabled", "x.yml.2024", "x.yaml_old", "README.md", "README"} {
		write(t, filepath.Join(dir, name), manifest("retired", "i"))
	}
	write(t, filepath.Join(dir, "notes.txt"), "Call the operator first.\n")
	write(t, filepath.Join(dir, "a.conf"), manifest("a", "i"))
	write(t, filepath.Join(dir, "b.yaml.txt"), manifest("b", "i"))
	write(t, filepath.Join(dir, "c.json.yaml"), manifest("c", "i"))
	out := start(t, &File{Path: dir})
	require.Empty(t, waitForUpdate(t, out, "a=i b=i c=i"+strings.Repeat(" !Ignored", 7)).IncompleteOrigins)
	write(t, filepath.Join(dir, "a.conf"), "")
	waitForUpdate(t, out, "a=i b=i c=i !Ignored !Ignored !Empty(kept)"+strings.Repeat(" !Ignored", 5))
}
