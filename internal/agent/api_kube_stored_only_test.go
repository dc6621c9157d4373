package agent

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	policyv1 "k8s.io/api/policy/v1"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/source"
)

func TestKubeAPIServesStoredOnlyObjectsAfterRestart(t *testing.T) {
	m := source.Parse("/m", []byte(`---
{apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: web}, spec: {ingressClassName: edge}}
---
{apiVersion: v1, kind: ServiceAccount, metadata: {name: web}, imagePullSecrets: [{name: registry}]}
---
{apiVersion: v1, kind: PersistentVolume, metadata: {name: disk}, spec: {accessModes: [ReadWriteOnce], capacity: {storage: 1Gi}, hostPath: {path: /d}}}
`))
	withRollouts(t, 1, func(r *rolloutFixture) {
		r.sendSet(objects.Set{Source: "file", Objects: append(m.Objects, m.StoredOnly...)})
		r.restart()
		api := r.a.newKubeAPI(r.Context())
		ingress := apiGet[apis.StoredOnlyObject](r.testAgent, api, "/apis/networking.k8s.io/v1/namespaces/default/ingresses/web")
		address := apiGet[corev1.NodeList](r.testAgent, api, "/api/v1/nodes").Items[0].Status.Addresses[0].Address
		require.JSONEq(r, `{"loadBalancer": {"ingress": [{"ip": "`+address+`"}]}}`, string(ingress.Fields["status"]))
		require.Len(r, apiGet[corev1.ServiceAccount](r.testAgent, api, "/api/v1/namespaces/default/serviceaccounts/web").ImagePullSecrets, 1)
		require.Equal(r, corev1.VolumeAvailable, apiGet[corev1.PersistentVolume](r.testAgent, api, "/api/v1/persistentvolumes/disk").Status.Phase)

		r.sendSet(objects.Set{Source: "file", Objects: m.StoredOnly})
		r.sendSet(objects.Set{Source: "file", Objects: m.StoredOnly[:1]})
		r.restart()
		require.Len(r, r.a.components.Objects.StoredOnlyObjects(), 1)
	})
}

func TestKubeAPIOmitsUndecodableObjects(t *testing.T) {
	m := source.Parse("/m", []byte(`---
{apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: good}, spec: {defaultBackend: {service: {name: a, port: {number: 80}}}}}
---
{apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: bad}, spec: {defaultBackend: {service: {name: a, port: 80}}}}
---
{apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: {name: bad}, spec: {selector: all}}
`))
	require.Len(t, m.StoredOnly, 3)
	withRollouts(t, 1, func(r *rolloutFixture) {
		r.sendSet(objects.Set{Source: "file", Objects: m.StoredOnly})
		for range 2 { // the second agent has only the state file
			api := r.a.newKubeAPI(r.Context())
			require.Len(r, apiGet[networkingv1.IngressList](r.testAgent, api, "/apis/networking.k8s.io/v1/ingresses").Items, 1)
			require.Empty(r, apiGet[policyv1.PodDisruptionBudgetList](r.testAgent, api, "/apis/policy/v1/poddisruptionbudgets").Items)
			r.restart()
		}
	})
}

func TestKubeAPIServesNetworkPoliciesWithTheirDefaults(t *testing.T) {
	m := source.Parse("/m", []byte(`---
{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: empty}}
---
{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: invalid}, spec: {ingress: [{ports: [{protocol: HTTP}]}]}}
---
{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: web},
  spec: {ingress: [{ports: [{port: 80}]}], egress: [{ports: [{port: 53, protocol: UDP}, {port: 443}]}]}}
`))
	withRollouts(t, 1, func(r *rolloutFixture) {
		r.sendSet(objects.Set{Source: "file", Objects: m.StoredOnly})
		api := r.a.newKubeAPI(r.Context())
		policies := apiGet[networkingv1.NetworkPolicyList](r.testAgent, api, "/apis/networking.k8s.io/v1/networkpolicies").Items
		require.Len(r, policies, 2)
		empty, web := policies[0].Spec, policies[1].Spec
		require.Equal(r, []networkingv1.PolicyType{"Ingress"}, empty.PolicyTypes)
		require.Equal(r, []networkingv1.PolicyType{"Ingress", "Egress"}, web.PolicyTypes)
		var protocols []corev1.Protocol
		for _, port := range append(web.Ingress[0].Ports, web.Egress[0].Ports...) {
			protocols = append(protocols, *port.Protocol)
		}
		require.Equal(r, []corev1.Protocol{"TCP", "UDP", "TCP"}, protocols)
	})
}
