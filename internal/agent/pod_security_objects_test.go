package agent

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/source"
	"nodelet.dev/nodelet/runtime/fakecri"
)

func TestPodSecurityLabels(t *testing.T) {
	namespace := func(level string) string {
		return "{apiVersion: v1, kind: Namespace, metadata: {name: shop, labels: {pod-security.kubernetes.io/enforce: " + level + "}}}"
	}
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		old, later := editedPod(newPod("old"), hostNetwork), editedPod(newPod("later"), hostNetwork)
		s.send("file", old)
		s.sendWith(namespace("baseline"), old, later)
		s.sendWith(namespace("baseline"), old, later)
		require.Equal(s, "PodSecurity", s.getPod("later").Status.Reason)
		require.Equal(s, 1, s.eventCounts("old")["PodSecurity"])
		s.sendWith(namespace("baseline"), editedPod(old, func(p *corev1.Pod) { p.Spec.HostPID = true }))
		s.sendWith(namespace("baseline"), editedPod(old, func(p *corev1.Pod) { p.Spec.Containers[0].Image = "app:2" }))
		require.Empty(s, s.stopTimeouts(""), "a rejected update must not stop the running pod")
		s.powerCycle()
		s.sendWith(namespace("typo"), old, newPod("plain"))
		s.advance(time.Minute)
		require.Equal(s, []string{"old main"}, s.running(), "an invalid level is treated as restricted")
		s.reloadWith(enforce("baseline"))
		s.sendWith(namespace("privileged"), old, later, newPod("plain"))
		require.Equal(s, []string{"old main", "plain main"}, s.running(), "a namespace label cannot weaken the configured level")
	})
}

func TestServiceAccountPullSecrets(t *testing.T) {
	const secret = `{apiVersion: v1, kind: Secret, metadata: {name: registry, namespace: shop}, type: kubernetes.io/dockerconfigjson,
  stringData: {.dockerconfigjson: '{"auths": {"registry.test": {"username": "u", "password": "p"}}}'}}`
	const account = "\n---\n{apiVersion: v1, kind: ServiceAccount, metadata: {name: default, namespace: shop}, imagePullSecrets: [{name: registry}]}"
	private := []fakecri.Image{{Ref: "registry.test/a:1", Username: "u", Password: "p"}, {Ref: "registry.test/a:2", Username: "u", Password: "p"}}
	withAgent(t, fakecri.Options{Images: private}, fileSource, func(s *testAgent) {
		a := editedPod(newPod("a"), func(p *corev1.Pod) { p.Spec.Containers[0].Image = private[0].Ref })
		own := editedPod(a, func(p *corev1.Pod) {
			p.Name, p.Spec.ImagePullSecrets = "own", []corev1.LocalObjectReference{{Name: "other"}}
		})
		s.sendWith(secret, a, own)
		s.advance(3 * time.Minute)
		require.Empty(s, s.running())
		s.sendWith(secret+account, a, own)
		require.Equal(s, []string{"a main"}, s.running())
		next := editedPod(a, func(p *corev1.Pod) { p.Spec.HostPID, p.Spec.Containers[0].Image = true, private[1].Ref })
		s.sendWith(secret, next)
		s.advance(3 * time.Minute)
		require.Empty(s, s.stopTimeouts("a"))
		s.sendWith(secret+account, next)
		require.True(s, s.getPod("a").Spec.HostPID, "the replacement pod's pre-pull is retried too")
	})
}

func TestStoredOriginsAreMasked(t *testing.T) {
	const origin = "https://host.test/a?b=1&token=SECRET"
	withAgent(t, fakecri.Options{}, fileSource, func(s *testAgent) {
		m := source.Parse(origin, []byte(`{apiVersion: v1, kind: ConfigMap, metadata: {name: a, namespace: shop}}`))
		a := editedPod(newPod("a"), func(p *corev1.Pod) { p.Annotations = m.Objects[0].GetAnnotations() })
		s.sendSet(objects.Set{Source: objects.FileSource, Pods: []*corev1.Pod{a}, Objects: m.Objects})
		s.a.events.Pod(s.getPod("a"), "", corev1.EventTypeWarning, "FailedValidation", origin+": invalid")
		s.advance(time.Minute)
		s.restart()
		shown := fmt.Sprint(s.getPod("a"), s.events("a"), s.a.components.Objects.List(objects.ConfigMap))
		require.NotContains(s, shown, "SECRET")
		require.Contains(s, shown, "https://host.test/a?xxxxx")
		require.Empty(s, s.stopTimeouts(""))
	})
}
