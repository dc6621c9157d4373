package apis

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/runtime"
)

// FuzzParts: setting the namespace and joining the parts changes nothing else that Decode sees.
func FuzzParts(f *testing.F) {
	const head = "apiVersion: v1\nkind: ConfigMap\n"
	for _, seed := range []string{
		"# first\n---\n" + head + "metadata: # here\n\n  # there\n    name: a\n---\n# only a comment\n---\n" + head + "metadata: {name: b}\n...\n",
		head + "metadata: &m\n  name: a\ndata: *m\n",
		head + "metadata:\n  namespace:\n  name: a\n",
		head + "metadata:\n  namespace: \"no\"\n  name: a\n",
		head + "metadata: {name: a}\ndata:\n  k: |\n    no final newline",
		head + "data: {k: \"x\nmetadata: {\"}\nmetadata: {name: a}\n",
		"{apiVersion: v1, kind: List, items: [{apiVersion: v1, kind: SecretList, items: [{metadata: {name: a}}]}]}",
		"%YAML 1.2\n---\n" + head + "metadata:\r\n  <<: {name: a}\r\n",
		`{"apiVersion":"v1","kind":"ConfigMapList","items":[{"metadata":{"name":"a"},"data":{"<<":"\u0085\u007f","y":"\n 010"}}]}`,
		`{"apiVersion":"v1","kind":"Pod","metadata":{"name":"a"},"spec":{"activeDeadlineSeconds":9007199254740993}}`,
	} {
		f.Add([]byte(seed))
	}
	decode := func(data []byte) (objects []runtime.Object, err error) {
		for d, err := range Decode(data) {
			if err != nil {
				return nil, err
			}
			objects = append(objects, d.Object)
		}
		return objects, nil
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		parts, errParts := RawDocuments(data)
		want, err := decode(data)
		if err != nil || len(want) == 0 || slices.ContainsFunc(parts, func(p RawDocument) bool { return p.Kind != "" && p.Name == "" }) {
			return
		}
		require.NoError(t, errParts)
		for i := range parts {
			if parts[i].Kind != "" {
				require.NoError(t, parts[i].SetNamespace("no"))
			}
		}
		for _, o := range want {
			require.NoError(t, meta.NewAccessor().SetNamespace(o, "no"))
		}
		joined, err := Join(parts)
		require.NoError(t, err)
		got, err := decode(joined)
		require.NoError(t, err, "%s", joined)
		require.Equal(t, want, got)
	})
}
