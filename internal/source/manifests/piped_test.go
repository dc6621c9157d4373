package manifests

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestPipedInputThatEndsEarlyNeedsPrune(t *testing.T) {
	object := func(kind, name, annotations string) string {
		spec := ""
		if kind == "Pod" {
			spec = ", spec: {restartPolicy: Never, containers: [{name: c, image: i}]}"
		}
		return "---\n{apiVersion: v1, kind: " + kind + ", metadata: {name: " + name + ", annotations: {" + annotations + "}}" + spec + "}\n"
	}
	a, b, secret := object("ConfigMap", "a", ""), object("ConfigMap", "b", ""), object("Secret", "s", "")
	hook, kept := object("Pod", "migrate", "helm.sh/hook: pre-upgrade"), object("Secret", "k", "helm.sh/resource-policy: keep")
	for name, c := range map[string]struct {
		installed, next string
		options         ApplyOptions
		lacks           string
	}{
		"the migration":                 {a + hook, a, ApplyOptions{}, "pod/migrate"},
		"several objects":               {a + b + secret, a, ApplyOptions{}, "secret/s"},
		"before a kept object":          {a + hook + kept, a, ApplyOptions{}, "pod/migrate"},
		"an old object of the kind":     {a + b, a, ApplyOptions{}, "configmap/b"},
		"a new object of another kind":  {a + hook, a + secret, ApplyOptions{}, "pod/migrate"},
		"more than a failed hook":       {a + secret + hook, a, ApplyOptions{HasFailed: func(Ref) bool { return true }}, "secret/s"},
		"a failed hook":                 {a + hook, a, ApplyOptions{HasFailed: func(Ref) bool { return true }}, ""},
		"an object in the middle":       {a + b + secret, a + secret, ApplyOptions{}, ""},
		"a renamed object":              {secret + a, secret + b, ApplyOptions{}, ""},
		"only an object that is kept":   {a + kept, a, ApplyOptions{}, ""},
		"with the permission to prune":  {a + hook, a, ApplyOptions{Prune: true}, ""},
		"the same objects in new order": {a + hook, hook + a, ApplyOptions{}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			dir, o := t.TempDir(), c.options
			o.App, o.PruneApp, o.IsPiped = "shop", true, true
			plan, err := open(t, dir).Apply([]*Manifest{parse("shop", []byte(c.installed))}, o)
			require.NoError(t, err)
			require.NoError(t, plan.Commit(t.Context()))
			_, err = open(t, dir).Apply([]*Manifest{parse("shop", []byte(c.next))}, o)
			if c.lacks == "" {
				require.NoError(t, err)
				return
			}
			require.ErrorContains(t, err, "it lacks the last object, "+c.lacks+"; to delete that object, add --prune")
			o.IsPiped = false
			_, err = open(t, dir).Apply([]*Manifest{parse("shop", []byte(c.next))}, o)
			require.NoError(t, err, "a file shows where it ends")
		})
	}
}
