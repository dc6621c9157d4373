package source

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"

	"nodelet.dev/nodelet/internal/apis/objects"
)

// TestCostOfParsing checks that the cost is linear in the file size, for any content.
func TestCostOfParsing(t *testing.T) {
	list := func(item string) func(n int) string {
		return func(n int) string {
			var b strings.Builder
			b.WriteString("apiVersion: v1\nkind: List\nitems:\n")
			for i := range n {
				fmt.Fprintf(&b, item, i)
			}
			return b.String()
		}
	}
	const head = "- apiVersion: v1\n  kind: Pod\n  metadata: {name: p%d}\n"
	for name, text := range map[string]func(n int) string{
		"empty objects":   func(n int) string { return strings.Repeat("{}\n", n) },
		"documents":       func(n int) string { return strings.Repeat("---\na: b\n", n) },
		"invalid YAML":    func(n int) string { return strings.Repeat("---\n: : :\n", n) },
		"pods":            list(head + "  spec: {containers: [{name: a, image: b}]}\n"),
		"invalid pods":    list(head + "  spec: {containers: [{name: A, image: b}]}\n"),
		"misspelt fields": list(head + "  spec: {container: [{name: a, image: b}]}\n"),
		"many fields": func(n int) string {
			var b strings.Builder
			b.WriteString("apiVersion: v1\nkind: ConfigMap\nmetadata: {name: c}\ndata:\n")
			for i := range n {
				fmt.Fprintf(&b, "  k%d: %d\n", i, i)
			}
			return b.String()
		},
	} {
		t.Run(name, func(t *testing.T) {
			cost := func(n int) float64 {
				data := []byte(text(n))
				return testing.AllocsPerRun(1, func() { parse(objects.FileSource, "/m", data) })
			}
			require.Less(t, cost(800), 8*cost(200))
		})
	}
}

// TestManyProblems checks that problems beyond the limit are only counted.
func TestManyProblems(t *testing.T) {
	out := parse(objects.FileSource, "/m", []byte(strings.Repeat("{}\n", 300)))
	require.Len(t, out.problems, 101)
	require.Equal(t, "/m: cannot decode object 1 of the file at line 1: kind: must be set, for example to Pod", out.problems[0].Message)
	require.Equal(t, 100, out.problems[99].Line)
	require.Equal(t, "/m: and 200 more problems", out.problems[100].Message)
	require.True(t, out.incomplete, "an undecodable object could be any pod")
	services := parse(objects.FileSource, "/m", []byte(strings.Repeat("---\n{apiVersion: v1, kind: LimitRange, metadata: {name: web}}\n", 300)))
	require.Len(t, services.problems, 15, "20 ignored objects share a message")
	require.Equal(t, 300, strings.Count(messages(services.problems), "LimitRange web"))
	require.False(t, services.incomplete)
}

// exported is a pod as "kubectl get -o yaml" writes it.
const exported = `apiVersion: v1
kind: Pod
metadata:
  creationTimestamp: "2026-12-01T08:00:00Z"
  generateName: web-5d4f8c7b9-
  labels: {app: web, pod-template-hash: 5d4f8c7b9}
  name: web-5d4f8c7b9-x2k4p
  namespace: shop
  ownerReferences:
  - {apiVersion: apps/v1, blockOwnerDeletion: true, controller: true, kind: ReplicaSet, name: web-5d4f8c7b9, uid: 5c1f0a57-0c1e-4c5e-8f5e-0d6a54a2b8c1}
  resourceVersion: "123456"
  uid: 0a3c5d1e-6f0b-4a52-9d3c-8b6f0a4e7c21
spec:
  containers:
  - image: docker.io/library/busybox
    imagePullPolicy: Always
    name: web
    resources: {}
    terminationMessagePath: /dev/termination-log
    terminationMessagePolicy: File
    volumeMounts:
    - {mountPath: /data, name: data}
    - {mountPath: /var/run/secrets/kubernetes.io/serviceaccount, name: kube-api-access-9xkzp, readOnly: true}
  dnsPolicy: ClusterFirst
  enableServiceLinks: true
  nodeName: worker-1
  preemptionPolicy: PreemptLowerPriority
  priority: 0
  restartPolicy: Always
  schedulerName: default-scheduler
  securityContext: {}
  serviceAccount: default
  serviceAccountName: default
  terminationGracePeriodSeconds: 30
  tolerations:
  - {effect: NoExecute, key: node.kubernetes.io/not-ready, operator: Exists, tolerationSeconds: 300}
  volumes:
  - {name: data, emptyDir: {}}
  - name: kube-api-access-9xkzp
    projected:
      defaultMode: 420
      sources:
      - serviceAccountToken: {expirationSeconds: 3607, path: token}
      - configMap: {items: [{key: ca.crt, path: ca.crt}], name: kube-root-ca.crt}
      - downwardAPI: {items: [{fieldRef: {apiVersion: v1, fieldPath: metadata.namespace}, path: namespace}]}
status:
  phase: Running
  podIP: 10.0.0.7
`

// TestExportedPod checks that the token volume of an exported pod is dropped.
func TestExportedPod(t *testing.T) {
	out := parse(objects.FileSource, "/m", []byte(exported))
	var messages []string
	for _, p := range out.problems {
		require.True(t, p.IsInformational(), p.Message)
		messages = append(messages, p.Message)
	}
	require.Len(t, out.items, 1)
	p, ok := out.items[0].value.(*corev1.Pod)
	require.True(t, ok)
	text, err := yaml.Marshal(p.Spec)
	require.NoError(t, err)
	require.NotContains(t, string(text), "kube-api-access")
	require.Len(t, p.Spec.Volumes, 1)
	require.Len(t, p.Spec.Containers[0].VolumeMounts, 1)
	require.Empty(t, messages, "the dropped volume is reported only when the pod starts")
}

func TestOnlyHelmsPreambleIsAccepted(t *testing.T) {
	digest := "Digest: sha256:" + strings.Repeat("0f", 32) + "\n"
	preamble := "Pulled: registry.example/charts/shop:1.0.0\n" + digest
	for text, valid := range map[string]bool{
		preamble + pods("a=1"):                                   true,
		preamble + manifest("a", "1"):                            true, // helm show crds prints no marker
		strings.ReplaceAll(preamble, "\n", "\r\n") + pods("a=1"): true,
		preamble:                               false,
		digest + pods("a=1"):                   false,
		preamble + "Error: x\n" + pods("a=1"):  false,
		"Pulled: a\nDigest: b\n" + pods("a=1"): false,
		pods("a=1") + "---\n" + preamble:       false,
	} {
		m := Parse("chart", []byte(text))
		require.Equal(t, valid, len(m.Errors()) == 0, text)
	}
	require.Equal(t, 9, Parse("chart", []byte(preamble+pods("a=typo"))).Problems[0].Line)
}
