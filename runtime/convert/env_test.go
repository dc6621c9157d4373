package convert

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"

	"nodelet.dev/nodelet/internal/pod"
)

// envObjects are the ConfigMaps and Secrets of namespace shop.
type envObjects struct{}

func (envObjects) ConfigMap(key pod.ObjectKey) (*corev1.ConfigMap, bool) {
	o, ok := map[string]*corev1.ConfigMap{
		"shop/c":     {Data: map[string]string{"REPLACE": "of c", "ONE": "1", "EMPTY": ""}, BinaryData: map[string][]byte{"BINARY": {0}}},
		"shop/later": {Data: map[string]string{"REPLACE": "of later", "TWO": "2"}},
		"shop/names": {Data: map[string]string{"1dot": "digit", "key.1": "dotted", "a-b": "dashed", "_x": "low"}},
		"other/c":    {Data: map[string]string{"ONE": "of another namespace"}},
	}[key.String()]
	return o, ok
}

func (envObjects) Secret(key pod.ObjectKey) (*corev1.Secret, bool) {
	o, ok := map[string]*corev1.Secret{
		"shop/s": {Data: map[string][]byte{"REPLACE": []byte("of s"), "KEY": []byte("a$(ONE)\nb"), "1": []byte("digit")}},
		"shop/e": {},
	}[key.String()]
	return o, ok
}

// These cases follow the kubelet's environment variable tests, except those for Service links.
func TestEnvResolution(t *testing.T) {
	const (
		name  = `{name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}`
		fromC = `envFrom: [{configMapRef: {name: c}}], `
	)
	for _, tt := range []struct {
		name, container string
		want            []string
		class           pod.Class
		wantErr         string
	}{
		{name: "no variables", container: ``},
		{name: "literal and empty values", container: `env: [{name: A, value: x}, {name: B}]`, want: []string{"A=x", "B="}},
		{name: "backward reference", container: `env: [` + name + `, {name: TWO, value: "2-$(POD)"}, {name: THREE, value: "$(TWO)-3"}]`, want: []string{"POD=web", "TWO=2-web", "THREE=2-web-3"}},
		{name: "forward reference is not expanded", container: `env: [{name: EARLY, value: "$(LATE)"}, {name: LATE, value: x}]`, want: []string{"EARLY=$(LATE)", "LATE=x"}},
		{name: "undefined reference is not expanded", container: `env: [{name: A, value: "<$(GONE)>"}]`, want: []string{"A=<$(GONE)>"}},
		{name: "reference to an empty variable", container: `env: [{name: A}, {name: B, value: "<$(A)>"}]`, want: []string{"A=", "B=<>"}},
		{name: "self-reference", container: `env: [{name: A, value: "<$(A)>"}]`, want: []string{"A=<$(A)>"}},
		{name: "reference to an earlier duplicate", container: `env: [{name: PATH, value: /bin}, {name: PATH, value: "/opt:$(PATH)"}]`, want: []string{"PATH=/opt:/bin"}},
		{
			name: "escapes", container: `env: [{name: A, value: x}, {name: B, value: "$$(A) $$$(A) $$$$(A) $A ${A} $(A"}, {name: C, value: "$(B)"}]`,
			want: []string{"A=x", "B=$(A) $x $$(A) $A ${A} $(A", "C=$(A) $x $$(A) $A ${A} $(A"},
		},
		{name: "the last duplicate wins", container: `env: [{name: A, value: "1"}, {name: B, value: "$(A)"}, {name: A, value: "2"}]`, want: []string{"B=1", "A=2"}},

		{name: "envFrom sorts keys", container: fromC + `env: []`, want: []string{"EMPTY=", "ONE=1", "REPLACE=of c"}},
		{name: "envFrom prefixes", container: `envFrom: [{prefix: P_, configMapRef: {name: c}}]`, want: []string{"P_EMPTY=", "P_ONE=1", "P_REPLACE=of c"}},
		{name: "a prefix that begins with a digit", container: `envFrom: [{prefix: "1_", configMapRef: {name: later}}]`, want: []string{"1_REPLACE=of later", "1_TWO=2"}},
		{name: "env overrides envFrom", container: fromC + `env: [{name: REPLACE, value: own}]`, want: []string{"EMPTY=", "ONE=1", "REPLACE=own"}},
		{name: "env refers to envFrom", container: fromC + `env: [{name: A, value: "$(ONE)$(EMPTY)"}]`, want: []string{"EMPTY=", "ONE=1", "REPLACE=of c", "A=1"}},
		{name: "references need the prefix", container: `envFrom: [{prefix: P_, configMapRef: {name: later}}], env: [{name: A, value: "$(TWO) $(P_TWO)"}]`, want: []string{"P_REPLACE=of later", "P_TWO=2", "A=$(TWO) 2"}},
		{name: "the last envFrom wins", container: `envFrom: [{configMapRef: {name: c}}, {configMapRef: {name: later}}]`, want: []string{"EMPTY=", "ONE=1", "REPLACE=of later", "TWO=2"}},
		{name: "the last envFrom wins across kinds", container: `envFrom: [{secretRef: {name: s}}, {configMapRef: {name: later}}]`, want: []string{"1=digit", "KEY=a$(ONE)\nb", "REPLACE=of later", "TWO=2"}},
		{name: "one object twice", container: `envFrom: [{configMapRef: {name: later}}, {prefix: B_, configMapRef: {name: later}}]`, want: []string{"REPLACE=of later", "TWO=2", "B_REPLACE=of later", "B_TWO=2"}},
		{name: "unusual names are kept", container: `envFrom: [{configMapRef: {name: names}}]`, want: []string{"1dot=digit", "_x=low", "a-b=dashed", "key.1=dotted"}},
		{name: "object values are not expanded", container: fromC + `env: [{name: A, valueFrom: {secretKeyRef: {name: s, key: KEY}}}]`, want: []string{"EMPTY=", "ONE=1", "REPLACE=of c", "A=a$(ONE)\nb"}},
		{name: "an empty object", container: `envFrom: [{secretRef: {name: e}}]`},
		{name: "no ConfigMap", container: `envFrom: [{configMapRef: {name: none}}]`, class: pod.ClassMissing, wantErr: "spec.containers[0].envFrom[0].configMapRef refers to ConfigMap shop/none, which does not exist"},
		{name: "no ConfigMap, optional false", container: `envFrom: [{configMapRef: {name: none, optional: false}}]`, class: pod.ClassMissing, wantErr: "ConfigMap shop/none"},
		{name: "no ConfigMap, optional", container: `envFrom: [{configMapRef: {name: none, optional: true}}, {configMapRef: {name: later}}]`, want: []string{"REPLACE=of later", "TWO=2"}},
		{name: "no Secret", container: `envFrom: [{configMapRef: {name: c}}, {secretRef: {name: none}}]`, class: pod.ClassMissing, wantErr: "spec.containers[0].envFrom[1].secretRef refers to Secret shop/none, which does not exist"},
		{name: "no Secret, optional", container: `envFrom: [{secretRef: {name: none, optional: true}}]`},

		{name: "a key of each kind", container: `env: [{name: A, valueFrom: {configMapKeyRef: {name: c, key: ONE}}}, {name: B, valueFrom: {secretKeyRef: {name: s, key: "1"}}}]`, want: []string{"A=1", "B=digit"}},
		{name: "empty key value", container: `env: [{name: A, valueFrom: {configMapKeyRef: {name: c, key: EMPTY}}}]`, want: []string{"A="}},
		{name: "no key", container: `env: [{name: X, value: x}, {name: A, valueFrom: {configMapKeyRef: {name: c, key: NONE}}}]`, class: pod.ClassMissing, wantErr: "spec.containers[0].env[1].valueFrom.configMapKeyRef refers to key NONE of ConfigMap shop/c, which does not exist"},
		{name: "binaryData is ignored", container: `env: [{name: A, valueFrom: {configMapKeyRef: {name: c, key: BINARY}}}]`, class: pod.ClassMissing, wantErr: "key BINARY of ConfigMap shop/c"},
		{name: "no key, optional", container: `env: [{name: A, valueFrom: {configMapKeyRef: {name: c, key: NONE, optional: true}}}, {name: B, value: "<$(A)>"}]`, want: []string{"B=<$(A)>"}},
		{name: "key of a missing object", container: `env: [{name: A, valueFrom: {secretKeyRef: {name: none, key: KEY}}}]`, class: pod.ClassMissing, wantErr: "spec.containers[0].env[0].valueFrom.secretKeyRef refers to Secret shop/none, which does not exist"},
		{name: "key of a missing object, optional", container: `env: [{name: A, valueFrom: {configMapKeyRef: {name: none, key: K, optional: true}}}, {name: B, valueFrom: {secretKeyRef: {name: none, key: K, optional: true}}}]`},
		{name: "no key of a Secret", container: `env: [{name: A, valueFrom: {secretKeyRef: {name: s, key: NONE}}}]`, class: pod.ClassMissing, wantErr: "key NONE of Secret shop/s"},
		{name: "no key of a Secret, optional", container: `env: [{name: A, valueFrom: {secretKeyRef: {name: s, key: NONE, optional: true}}}]`},
		{name: "missing optional key keeps envFrom", container: fromC + `env: [{name: ONE, valueFrom: {secretKeyRef: {name: s, key: NONE, optional: true}}}]`, want: []string{"EMPTY=", "ONE=1", "REPLACE=of c"}},

		{name: "pod fields", container: `env: [` + name + `, {name: NS, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}, {name: UID, valueFrom: {fieldRef: {apiVersion: v1, fieldPath: metadata.uid}}}]`, want: []string{"POD=web", "NS=shop", "UID=u"}},
		{name: "default node and account", container: `env: [{name: NODE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}, {name: ACCOUNT, valueFrom: {fieldRef: {fieldPath: spec.serviceAccountName}}}]`, want: []string{"NODE=node-1", "ACCOUNT=default"}},
		{name: "missing label and annotation", container: `env: [{name: L, valueFrom: {fieldRef: {fieldPath: "metadata.labels['none']"}}}, {name: A, valueFrom: {fieldRef: {fieldPath: "metadata.annotations['none']"}}}]`, want: []string{"L=", "A="}},
		{
			name: "pod and host IPs", container: `env: [{name: P, valueFrom: {fieldRef: {fieldPath: status.podIP}}}, {name: PS, valueFrom: {fieldRef: {fieldPath: status.podIPs}}}, {name: H, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}, {name: HS, valueFrom: {fieldRef: {fieldPath: status.hostIPs}}}]`,
			want: []string{"P=10.0.0.7", "PS=10.0.0.7,fd00::7", "H=192.0.2.10", "HS=192.0.2.10,2001:db8::10"},
		},
		{name: "unknown field", container: `env: [{name: A, valueFrom: {fieldRef: {fieldPath: status.phase}}}]`, class: pod.ClassInvalid, wantErr: "spec.containers[0].env[0].valueFrom.fieldRef.fieldPath cannot be read"},
		{name: "no container of that name", container: `env: [{name: A, valueFrom: {resourceFieldRef: {containerName: none, resource: limits.cpu}}}]`, class: pod.ClassInvalid, wantErr: `spec.containers[0].env[0].valueFrom.resourceFieldRef cannot be read: containerName "none" is not in the pod`},
		{name: "no resource of that name", container: `env: [{name: A, valueFrom: {resourceFieldRef: {resource: limits.none}}}]`, class: pod.ClassInvalid, wantErr: "spec.containers[0].env[0].valueFrom.resourceFieldRef cannot be read"},
		{name: "empty valueFrom", container: `env: [{name: A, valueFrom: {}}]`, class: pod.ClassInvalid, wantErr: "spec.containers[0].env[0].valueFrom must specify a source"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			for _, links := range []*bool{nil, new(false), new(true)} {
				p := podNamed("web", func(s *corev1.PodSpec) {
					s.EnableServiceLinks = links
					require.NoError(t, yaml.UnmarshalStrict([]byte(`{name: main, `+tt.container+`}`), &s.Containers[0]))
				})
				in := ContainerInput{
					Pod: p, Container: &p.Spec.Containers[0], Node: testNode(), Objects: envObjects{}, Sandbox: pod.Sandbox{IPs: []string{"10.0.0.7", "fd00::7"}},
				}
				env, err := Env(in)
				require.Equal(t, tt.class, pod.ClassOf(err), "%v", err)
				if tt.wantErr != "" {
					require.ErrorContains(t, err, tt.wantErr)
					require.Equal(t, ReasonContainerConfig, pod.ReasonOf(err, ""))
					continue
				}
				var got []string
				for _, v := range env {
					got = append(got, v.GetKey()+"="+string(v.GetValue()))
				}
				require.Equal(t, tt.want, got)
			}
		})
	}
}
