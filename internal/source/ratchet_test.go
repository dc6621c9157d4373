package source

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/objects"
)

// upgradedStore returns the store of an agent whose previous nodelet version, which had no ratcheted checks, stored the file /m.
func upgradedStore(t *testing.T, text string) *lastGoodStore {
	t.Helper()
	m := Parse("/m", []byte(text))
	require.Empty(t, m.Errors())
	var stored []objects.Object
	for _, o := range append(m.Objects, m.StoredOnly...) {
		raw, err := json.Marshal(o)
		require.NoError(t, err)
		var read objects.Object = &apis.StoredOnlyObject{}
		if _, storedOnly := o.(*apis.StoredOnlyObject); !storedOnly {
			read = apis.New(apis.KindOf(o)).(objects.Object)
		}
		require.NoError(t, json.Unmarshal(raw, read))
		stored = append(stored, read)
	}
	return newLastGoodStore(objects.FileSource, map[string][]objects.Object{"/m": stored})
}

func errorsOf(s objects.Set) string {
	return messages((&Manifest{Problems: s.Problems}).Errors())
}

func TestRatchetedChecks(t *testing.T) {
	const name = "web, labels: {v: one}"
	ingress := document("networking.k8s.io/v1", "Ingress", name, "defaultBackend: {service: {name: a, port: {number: 80}}}")
	class := document("networking.k8s.io/v1", "IngressClass", name, "controller: example.com/a")
	service := document("v1", "Service", name+", annotations: {service.beta.kubernetes.io/load-balancer-source-ranges: 0.0.0.0/0}",
		"type: LoadBalancer, ports: [{port: 80}]")
	for _, c := range []struct {
		valid, old, replacement, want string
		// neverStored means that earlier nodelet versions ignored the invalid object.
		neverStored bool
	}{
		{ingress, "{number: 80}", "80", "spec.defaultBackend.service.port: must be an object", false},
		{ingress, "number: 80", "number: 80, name: http", "cannot set both", false},
		{ingress, "spec: {", "spec: {tsl: [], ", `did you mean "tls"`, false},
		{ingress, "kind: Ingress", "kind: Ingres", `did you mean "Ingress"`, false},
		{ingress, "labels:", "annotations: {a: true}, labels:", "metadata.annotations[a]: must be a string", true},
		{ingress, "spec: {", "spec: {a: .inf, ", "not a finite number", true},
		{ingress, "networking.k8s.io/v1", "extensions/v1beta1", "apiVersion: must be networking.k8s.io/v1", true},
		{class, "example.com/a", "[a]", "spec.controller: must be a string", false},
		{service, "0.0.0.0/0", "10.0.0.0/8", "load-balancer-source-ranges]: not supported", false},
	} {
		invalid := strings.Replace(c.valid, c.old, c.replacement, 1)
		t.Run(c.want+"/edit keeps the last good version", func(t *testing.T) {
			h := newLastGoodStore(objects.FileSource, nil)
			before := loadManifest(h, "/m", pods("a=1")+c.valid)
			require.Empty(t, errorsOf(before))
			for _, h := range []*lastGoodStore{h, upgradedStore(t, pods("a=1")+c.valid)} {
				set := loadManifest(h, "/m", pods("a=2")+invalid)
				require.Contains(t, errorsOf(set), c.want)
				require.Equal(t, "a=1", podsOf(set))
				require.Len(t, set.Objects, 1)
				require.JSONEq(t, string(jsonWithoutOrigin(before.Objects[0])), string(jsonWithoutOrigin(set.Objects[0])))
			}
		})
		t.Run(c.want+"/new object holds no release back", func(t *testing.T) {
			h := newLastGoodStore(objects.FileSource, nil)
			for _, release := range []string{"a=1 b=1", "a=2 b=2", "a=3"} {
				set := loadManifest(h, "/m", pods(release)+invalid)
				require.Contains(t, errorsOf(set), c.want)
				require.Equal(t, release, podsOf(set))
				require.Empty(t, set.Objects)
			}
		})
		t.Run(c.want+"/upgrade", func(t *testing.T) {
			h := upgradedStore(t, pods("a=1")+invalid)
			requireRelease := func(origin, release string) {
				set := loadManifest(h, origin, pods(release)+invalid)
				require.Equal(t, release, podsOf(set))
				require.Contains(t, messages(set.Problems), c.want)
				require.Equal(t, c.neverStored, errorsOf(set) != "", messages(set.Problems))
				require.Equal(t, c.neverStored, len(set.Objects) == 0)
			}
			requireRelease("/m", "a=2")
			h.forget("/m")
			h.buildSet()
			requireRelease("/renamed", "a=3")

			changed := loadManifest(h, "/renamed", pods("a=4")+strings.Replace(invalid, "v: one", "v: two", 1))
			require.Contains(t, errorsOf(changed), c.want)
			require.Empty(t, errorsOf(loadManifest(h, "/renamed", pods("a=5")+c.valid)))
		})
	}
}
