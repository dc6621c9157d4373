package source

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestInvalidImageNamesAreHazardsOnlyForApply(t *testing.T) {
	const main, bad = "containers: [{name: c, image: i}]", "[{name: x, image: 'IMAGE'}]"
	const volume = "volumes: [{name: v, image: {reference: 'IMAGE'}}]"
	const selector = "selector: {matchLabels: {a: b}}, "
	texts := map[string]string{} // by object and field
	for path, spec := range map[string]string{
		"containers[0].image":        "containers: " + bad,
		"initContainers[0].image":    main + ", initContainers: " + bad,
		"volumes[0].image.reference": main + ", " + volume,
	} {
		texts["Pod default/o: spec."+path] = document("v1", "Pod", "o", spec)
		texts["SidecarSet o: spec."+path] = document("apps.kruise.io/v1alpha1", "SidecarSet", "o", selector+spec)
		for _, kind := range []string{"Deployment", "StatefulSet", "DaemonSet"} {
			texts[kind+" default/o: spec.template.spec."+path] = document("apps/v1", kind, "o",
				selector+"template: {metadata: {labels: {a: b}}, spec: {"+spec+"}}")
		}
		task := "template: {spec: {restartPolicy: Never, " + spec + "}}"
		texts["Job default/o: spec.template.spec."+path] = document("batch/v1", "Job", "o", task)
		texts["CronJob default/o: spec.jobTemplate.spec.template.spec."+path] = document("batch/v1", "CronJob", "o",
			"schedule: '@daily', jobTemplate: {spec: {"+task+"}}")
	}
	texts["Pod default/o: spec.ephemeralContainers[0].image"] = document("v1", "Pod", "o", main+", ephemeralContainers: "+bad)
	texts["SidecarSet o: spec.containers[0].upgradeStrategy.hotUpgradeEmptyImage"] = document("apps.kruise.io/v1alpha1", "SidecarSet", "o",
		selector+"containers: [{name: c, image: i, upgradeStrategy: {upgradeType: HotUpgrade, hotUpgradeEmptyImage: 'IMAGE'}}]")

	for field, text := range texts {
		t.Run(field, func(t *testing.T) {
			hazardsWith := func(image string) []Hazard {
				m := Parse("/m", []byte(strings.ReplaceAll(text, "IMAGE", image)))
				require.Empty(t, m.Errors(), "the agent accepts the file")
				return Hazards(m.Objects)
			}
			for _, image := range []string{"busybox:", ":1", "/web:1", "web@", "web@sha256:abc", "Web:1", "web:${TAG}", "https://r.example/web"} {
				hazards := hazardsWith(image)
				require.Len(t, hazards, 1, image)
				require.Contains(t, hazards[0].Message, "/m: "+field+`: "`+image+`" is not a valid image name`)
			}
			for _, image := range []string{"web", "localhost:5000/a/b:V1_x", "[::1]:5000/web", "web:1@sha256:" + strings.Repeat("a", 64)} {
				require.Empty(t, hazardsWith(image), image)
			}
		})
	}
}
