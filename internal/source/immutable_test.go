package source

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis"
	"nodelet.dev/nodelet/internal/apis/objects"
)

func TestForbiddenUpdateRejectsItsFile(t *testing.T) {
	const immutable = "---\napiVersion: v1\nkind: ConfigMap\nmetadata: {name: c}\nimmutable: true\ndata: {k: VALUE}\n"
	const cold = "---\n{apiVersion: apps.kruise.io/v1alpha1, kind: SidecarSet, metadata: {name: s},\n" +
		" spec: {selector: {matchLabels: {app: web}}, containers: [{name: s, image: a}]}}\n"
	for name, versions := range map[string][2]string{
		"ConfigMap":      {immutable, strings.Replace(immutable, "VALUE", "other", 1)},
		"claim template": {statefulSet("db", "", "data"), statefulSet("db", "", "pgdata")},
		"upgrade type":   {cold, strings.Replace(cold, "image: a", "image: a, upgradeStrategy: {upgradeType: HotUpgrade, hotUpgradeEmptyImage: e}", 1)},
	} {
		t.Run(name, func(t *testing.T) {
			h := newLastGoodStore(objects.FileSource, nil)
			before := loadManifest(h, "/m", deployment("web", 1, "a:1")+versions[0])
			for _, h := range []*lastGoodStore{h, storeAfterRestart(t, before)} {
				set := loadManifest(h, "/m", deployment("web", 1, "a:2")+versions[1])
				require.Contains(t, summary(set), "!Immutable(kept)")
				require.Equal(t, "a:1", apis.TemplateOf(set.Workloads[0]).Spec.Containers[0].Image)

				loadManifest(h, "/m", deployment("web", 1, "a:1"))
				require.NotContains(t, summary(loadManifest(h, "/m", deployment("web", 1, "a:2")+versions[1])), "Immutable", "after its deletion")
			}
		})
	}
}
