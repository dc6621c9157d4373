package sidecarset_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"pgregory.net/rapid"

	"nodelet.dev/nodelet/internal/apis/kruise"
	"nodelet.dev/nodelet/internal/podmanager/sidecarset"
)

const app = "selector: {matchLabels: {app: web}}\n"

func defaulted(t *testing.T, name, spec string) *kruise.SidecarSet {
	t.Helper()
	return named(t, name, spec).Set
}

// said is a list of errors in lines.
func said(list field.ErrorList) string {
	var out []string
	for _, e := range list {
		out = append(out, e.Error())
	}
	return strings.Join(out, "\n")
}

// TestValidate: each rule, by what is said when it is broken; empty for what
// is right.
func TestValidate(t *testing.T) {
	one := "containers: [{name: c, image: x}]\n"
	for name, c := range map[string]struct{ spec, want string }{
		"right":                          {app + one, ""},
		"only an init container":         {app + "initContainers: [{name: c, image: x}]", ""},
		"no containers":                  {app, "spec.containers: Required value: a set has one container at least"},
		"no selector":                    {one, "spec.selector: Required value: a set is for the pods that it selects"},
		"an empty selector":              {"selector: {}\n" + one, "spec.selector: Required value: an empty selector would select everything"},
		"a selector that is none":        {"selector: {matchExpressions: [{key: a, operator: Never}]}\n" + one, `spec.selector.matchExpressions[0].operator: Invalid value: "Never": not a valid selector operator`},
		"an empty namespace selector":    {app + "namespaceSelector: {}\n" + one, "spec.namespaceSelector: Required value"},
		"a place":                        {app + "containers: [{name: c, image: x, podInjectPolicy: Middle}]", `spec.containers[0].podInjectPolicy: Unsupported value: "Middle": supported values: "BeforeAppContainer", "AfterAppContainer"`},
		"an upgrade":                     {app + "containers: [{name: c, image: x, upgradeStrategy: {upgradeType: Warm}}]", `spec.containers[0].upgradeStrategy.upgradeType: Unsupported value: "Warm"`},
		"hot without an empty image":     {app + "containers: [{name: c, image: x, upgradeStrategy: {upgradeType: HotUpgrade}}]", "spec.containers[0].upgradeStrategy.hotUpgradeEmptyImage: Required value: the slot that does not serve needs an image"},
		"a slot whose name is taken":     {app + "containers: [{name: c, image: x, upgradeStrategy: {upgradeType: HotUpgrade, hotUpgradeEmptyImage: e}}, {name: c-2, image: x}]", `spec.containers[0].name: Invalid value: "c": another container has the name of one of its two slots`},
		"a slot of an init container":    {app + "updateStrategy: {type: NotUpdate}\ncontainers: [{name: c-1, image: x}]\ninitContainers: [{name: c, image: x, restartPolicy: Always, upgradeStrategy: {upgradeType: HotUpgrade, hotUpgradeEmptyImage: e}}]", `spec.initContainers[0].name: Invalid value: "c": another container has the name of one of its two slots`},
		"a slot with a long name":        {app + "containers: [{name: " + strings.Repeat("c", 62) + ", image: x, upgradeStrategy: {upgradeType: HotUpgrade, hotUpgradeEmptyImage: e}}]", "spec.containers[0].name: Too long: may not be more than 61 bytes"},
		"a slot with the longest name":   {app + "containers: [{name: " + strings.Repeat("c", 61) + ", image: x, upgradeStrategy: {upgradeType: HotUpgrade, hotUpgradeEmptyImage: e}}]", ""},
		"a long name":                    {app + "containers: [{name: " + strings.Repeat("c", 63) + ", image: x}]", ""},
		"a percent that is none":         {app + one + "updateStrategy: {maxUnavailable: '1.5%'}", `spec.updateStrategy.maxUnavailable: Invalid value: "1.5%": must be a number or a percent, such as 3 or 25%`},
		"an update selector for all":     {app + one + "updateStrategy: {selector: {}}", "spec.updateStrategy.selector: Required value: an empty selector would select everything"},
		"both formulas that are none":    {app + "containers: [{name: c, image: x, resourcesPolicy: {targetContainersMode: sum, resourcesExpr: {limits: {cpu: memory}, requests: {memory: '1/0'}}}}]", "spec.containers[0].resourcesPolicy.resourcesExpr.limits.cpu: Invalid value: \"memory\"\nspec.containers[0].resourcesPolicy.resourcesExpr.requests.memory: Invalid value: \"1/0\": it divides by zero"},
		"formulas of a native sidecar":   {app + "updateStrategy: {type: NotUpdate}\ninitContainers: [{name: c, image: x, restartPolicy: Always, resourcesPolicy: {targetContainersMode: max, resourcesExpr: {limits: {cpu: cpu}}}}]", ""},
		"variables of an init container": {app + "initContainers: [{name: c, image: x, transferEnv: [{envName: A}]}]", "spec.initContainers[0].transferEnv[0].sourceContainerName: Required value"},
		"sharing":                        {app + "containers: [{name: c, image: x, shareVolumePolicy: {type: perhaps}, shareVolumeDevicePolicy: {type: never}}]", "spec.containers[0].shareVolumePolicy.type: Unsupported value: \"perhaps\": supported values: \"enabled\", \"disabled\"\nspec.containers[0].shareVolumeDevicePolicy.type: Unsupported value: \"never\": supported values: \"enabled\", \"disabled\""},
		"variables from nowhere":         {app + "containers: [{name: c, image: x, transferEnv: [{envName: A}]}]", "spec.containers[0].transferEnv[0].sourceContainerName: Required value"},
		"variables from two places":      {app + "containers: [{name: c, image: x, transferEnv: [{envName: A, sourceContainerName: a, sourceContainerNameFrom: {fieldRef: {fieldPath: \"metadata.labels['a']\"}}}]}]", "spec.containers[0].transferEnv[0].sourceContainerNameFrom: Forbidden: may not be used together with sourceContainerName"},
		"variables by another field":     {app + "containers: [{name: c, image: x, transferEnv: [{envName: A, sourceContainerNameFrom: {fieldRef: {fieldPath: metadata.name}}}]}]", "must be metadata.labels['KEY'] or metadata.annotations['KEY']"},
		"no variables":                   {app + "containers: [{name: c, image: x, transferEnv: [{sourceContainerName: a}]}]", "spec.containers[0].transferEnv[0].envName: Required value"},
		"formulas":                       {app + "containers: [{name: c, image: x, resourcesPolicy: {targetContainersMode: sum, resourcesExpr: {limits: {cpu: 'max(cpu*50%, 50m)', memory: 200Mi}}}}]", ""},
		"a formula that is none":         {app + "containers: [{name: c, image: x, resourcesPolicy: {targetContainersMode: sum, resourcesExpr: {requests: {memory: cpu}}}}]", `spec.containers[0].resourcesPolicy.resourcesExpr.requests.memory: Invalid value: "cpu": "cpu" is neither`},
		"no formulas":                    {app + "containers: [{name: c, image: x, resourcesPolicy: {targetContainersMode: max}}]", "spec.containers[0].resourcesPolicy.resourcesExpr: Required value"},
		"formulas and resources":         {app + "containers: [{name: c, image: x, resources: {limits: {cpu: 1}}, resourcesPolicy: {targetContainersMode: max, resourcesExpr: {limits: {cpu: cpu}}}}]", "spec.containers[0].resourcesPolicy: Forbidden: may not be used together with resources"},
		"a mode and a pattern":           {app + "containers: [{name: c, image: x, resourcesPolicy: {targetContainersMode: mean, targetContainersNameRegex: '[', resourcesExpr: {limits: {cpu: cpu}}}}]", "spec.containers[0].resourcesPolicy.targetContainersMode: Unsupported value: \"mean\": supported values: \"sum\", \"max\"\nspec.containers[0].resourcesPolicy.targetContainersNameRegex: Invalid value"},
		"formulas of an init container":  {app + "initContainers: [{name: c, image: x, resourcesPolicy: {targetContainersMode: max, resourcesExpr: {limits: {cpu: cpu}}}}]", "spec.initContainers[0].resourcesPolicy: Forbidden: an init container that ends has no use for it"},
		"native sidecars are not rolled": {app + "initContainers: [{name: c, image: x, restartPolicy: Always}]", `spec.updateStrategy.type: Invalid value: "RollingUpdate": native sidecars are updated in place only with the annotation nodelet.dev/update-scope: Container; else use NotUpdate`},
		"native sidecars":                {app + "updateStrategy: {type: NotUpdate}\ninitContainers: [{name: c, image: x, restartPolicy: Always}]", ""},
		"a strategy":                     {app + one + "updateStrategy: {type: Sometimes}", `spec.updateStrategy.type: Unsupported value: "Sometimes"`},
		"amounts":                        {app + one + "updateStrategy: {partition: -1, maxUnavailable: some}", "spec.updateStrategy.partition: Invalid value: \"-1\": must not be negative\nspec.updateStrategy.maxUnavailable: Invalid value: \"some\": must be a number or a percent, such as 3 or 25%"},
		"more than all":                  {app + one + "updateStrategy: {partition: 101%}", `spec.updateStrategy.partition: Invalid value: "101%": must not be more than 100%`},
		"what is not rolled may be":      {app + one + "updateStrategy: {type: NotUpdate, partition: -1}", ""},
		"selector and partition":         {app + one + "updateStrategy: {partition: 1, selector: {matchLabels: {a: b}}}", "spec.updateStrategy.partition: Forbidden: may not be used together with selector"},
		"selector and no partition":      {app + one + "updateStrategy: {partition: 0%, selector: {matchLabels: {a: b}}}", ""},
		"both priorities":                {app + one + "updateStrategy: {priorityStrategy: {orderPriority: [{orderedKey: a}], weightPriority: [{weight: 1, matchSelector: {matchLabels: {a: b}}}]}}", "spec.updateStrategy.priorityStrategy.orderPriority: Forbidden"},
		"a weight":                       {app + one + "updateStrategy: {priorityStrategy: {weightPriority: [{weight: 101, matchSelector: {}}]}}", "spec.updateStrategy.priorityStrategy.weightPriority[0].weight: Invalid value: 101: must be from 0 to 100\nspec.updateStrategy.priorityStrategy.weightPriority[0].matchSelector: Required value"},
		"an order by nothing":            {app + one + "updateStrategy: {priorityStrategy: {orderPriority: [{orderedKey: ''}]}}", "spec.updateStrategy.priorityStrategy.orderPriority[0].orderedKey: Required value"},
		"scatter":                        {app + one + "updateStrategy: {scatterStrategy: [{key: a, value: b}, {key: a, value: c}, {key: a, value: b}, {key: '', value: d}]}", "spec.updateStrategy.scatterStrategy[2]: Duplicate value: \"a=\\\"b\\\"\"\nspec.updateStrategy.scatterStrategy[3].key: Required value"},
		"a revision of no name":          {app + one + "injectionStrategy: {revision: {policy: Perhaps}}", "spec.injectionStrategy.revision: Required value: one of customVersion and revisionName\nspec.injectionStrategy.revision.policy: Unsupported value: \"Perhaps\""},
		"patches":                        {app + one + "patchPodMetadata: [{patchPolicy: Retain, annotations: {a: b}}, {annotations: {a: c}}, {patchPolicy: Never}]", "spec.patchPodMetadata[1].annotations[a]: Duplicate value: \"a\"\nspec.patchPodMetadata[2].annotations: Required value: one annotation at least\nspec.patchPodMetadata[2].patchPolicy: Unsupported value: \"Never\""},
		"a history":                      {app + one + "revisionHistoryLimit: -1", "spec.revisionHistoryLimit: Invalid value: -1: must not be negative"},
	} {
		t.Run(name, func(t *testing.T) {
			got := said(kruise.Validate(defaulted(t, "mesh", c.spec)))
			if c.want == "" {
				require.Empty(t, got)
				return
			}
			for line := range strings.SplitSeq(c.want, "\n") {
				require.Contains(t, got, line)
			}
			require.Equal(t, strings.Count(c.want, "\n"), strings.Count(got, "\n"), got)
		})
	}
	require.Contains(t, said(kruise.Validate(defaulted(t, "a.b", app+one))), `metadata.name: Invalid value: "a.b": must consist of letters, digits and '-'`)
	require.Contains(t, said(kruise.Validate(defaulted(t, strings.Repeat("a", 64), app+one))), "metadata.name: Too long")
}

func TestDefaults(t *testing.T) {
	given := setOf(t, app+"containers: [{name: c, image: x, resourcesPolicy: {}}]\ninitContainers: [{name: i, image: x}]\npatchPodMetadata: [{annotations: {a: b}}]\ninjectionStrategy: {revision: {revisionName: r}}")
	s := kruise.WithDefaults(given)
	require.Equal(t, kruise.BeforeApp, s.Spec.Containers[0].PodInjectPolicy)
	require.Equal(t, kruise.AfterApp, s.Spec.InitContainers[0].PodInjectPolicy)
	require.Equal(t, kruise.ColdUpgrade, s.Spec.Containers[0].UpgradeStrategy.UpgradeType)
	require.Equal(t, kruise.ShareDisabled, s.Spec.Containers[0].ShareVolumePolicy.Type)
	require.Nil(t, s.Spec.Containers[0].ShareVolumeDevicePolicy)
	require.Equal(t, ".*", s.Spec.Containers[0].ResourcesPolicy.TargetContainersNameRegex)
	require.Equal(t, kruise.RollingUpdate, s.Spec.UpdateStrategy.Type)
	require.Equal(t, []string{"0", "1"}, []string{s.Spec.UpdateStrategy.Partition.String(), s.Spec.UpdateStrategy.MaxUnavailable.String()})
	require.Equal(t, int32(10), *s.Spec.RevisionHistoryLimit)
	require.Equal(t, kruise.PatchRetain, s.Spec.PatchPodMetadata[0].PatchPolicy)
	require.Equal(t, kruise.RevisionAlways, s.Spec.InjectionStrategy.Revision.Policy)
	require.Equal(t, s, kruise.WithDefaults(s))
	require.Empty(t, given.Spec.Containers[0].PodInjectPolicy, "what was given stays as it is")
	require.Empty(t, given.Spec.Containers[0].ResourcesPolicy.TargetContainersNameRegex)
	require.Empty(t, given.Spec.InjectionStrategy.Revision.Policy)
	require.Empty(t, given.Spec.PatchPodMetadata[0].PatchPolicy)
}

func TestEdit(t *testing.T) {
	before := defaulted(t, "mesh", app+"containers: [{name: a, image: x}, {name: b, image: x}]")
	require.Empty(t, sidecarset.ValidateEdit(before, defaulted(t, "mesh", app+"containers: [{name: b, image: z}]\ninitContainers: [{name: c, image: x}]")))
	require.Equal(t, `spec.containers[0].name: Forbidden: the set had no container "c": containers cannot be added to it or renamed`,
		said(sidecarset.ValidateEdit(before, defaulted(t, "mesh", app+"containers: [{name: c, image: x}]"))))
	require.Equal(t, "spec.containers[0].upgradeStrategy.upgradeType: Forbidden: it was ColdUpgrade, which cannot change",
		said(sidecarset.ValidateEdit(before, defaulted(t, "mesh", app+"containers: [{name: a, image: x, upgradeStrategy: {upgradeType: HotUpgrade, hotUpgradeEmptyImage: e}}]"))))
}

func TestConflicts(t *testing.T) {
	mesh := defaulted(t, "mesh", app+`
containers: [{name: c, image: x}]
initContainers: [{name: i, image: x}]
volumes: [{name: v, emptyDir: {}}]
patchPodMetadata: [{patchPolicy: Overwrite, annotations: {over: a}}, {patchPolicy: MergePatchJson, annotations: {json: a}}, {annotations: {kept: a}}]`)
	for name, c := range map[string]struct{ spec, want string }{
		"a container of one name":       {app + "containers: [{name: c, image: z}]", `spec.containers[0].name: Invalid value: "c": SidecarSet mesh, which may be for the same pods, has a container of this name`},
		"for other pods":                {"selector: {matchLabels: {app: db}}\ncontainers: [{name: c, image: z}]", ""},
		"an init container of one name": {app + "initContainers: [{name: i, image: z}]", `spec.initContainers[0].name: Invalid value: "i"`},
		"a container and an init one":   {app + "containers: [{name: i, image: z}]", ""},
		"an equal volume":               {app + "volumes: [{name: v, emptyDir: {}}]", ""},
		"another volume":                {app + "volumes: [{name: v, hostPath: {path: /}}]", `spec.volumes[0]: Invalid value: "v": SidecarSet mesh, which may be for the same pods, has another volume of this name`},
		"both overwrite":                {app + "patchPodMetadata: [{patchPolicy: Overwrite, annotations: {over: b}}]", "spec.patchPodMetadata[0].annotations[over]: Invalid value"},
		"one overwrites, one merges":    {app + "patchPodMetadata: [{patchPolicy: MergePatchJson, annotations: {over: b}}]", "spec.patchPodMetadata[0].annotations[over]: Invalid value"},
		"both merge":                    {app + "patchPodMetadata: [{patchPolicy: MergePatchJson, annotations: {json: b}}]", ""},
		"one only adds what is missing": {app + "patchPodMetadata: [{annotations: {over: b}}]", ""},
		"the other only adds":           {app + "patchPodMetadata: [{patchPolicy: Overwrite, annotations: {kept: b}}]", ""},
	} {
		t.Run(name, func(t *testing.T) {
			got := said(sidecarset.Conflicts(defaulted(t, "other", c.spec), mesh))
			if c.want == "" {
				require.Empty(t, got)
				return
			}
			require.Contains(t, got, c.want)
		})
	}
	require.Empty(t, sidecarset.Conflicts(defaulted(t, "mesh", app+"containers: [{name: c, image: z}]"), mesh), "the version before")
}

// TestNeverPanics: whatever a set looks like, it is judged, hashed and injected without
// a panic.
func TestNeverPanics(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		word := rapid.SampledFrom([]string{"", "a", "b", "a-1", "HotUpgrade", "enabled", "-1", "50%", "metadata.labels['a']", "(", "cpu"})
		s := &kruise.SidecarSet{}
		s.Name = word.Draw(rt, "name")
		for range rapid.IntRange(0, 3).Draw(rt, "containers") {
			c := kruise.Container{}
			c.Name, c.Image = word.Draw(rt, "container"), word.Draw(rt, "image")
			c.PodInjectPolicy = kruise.InjectPolicy(word.Draw(rt, "policy"))
			c.UpgradeStrategy.UpgradeType = kruise.UpgradeType(word.Draw(rt, "upgrade"))
			c.ShareVolumePolicy.Type = kruise.ShareType(word.Draw(rt, "share"))
			if rapid.Bool().Draw(rt, "transfer") {
				c.TransferEnv = []kruise.TransferEnv{{SourceContainerName: word.Draw(rt, "source"), EnvName: word.Draw(rt, "env"), SourceContainerNameFrom: &kruise.ContainerNameSource{}}}
			}
			if rapid.Bool().Draw(rt, "formula") {
				c.ResourcesPolicy = &kruise.ResourcesPolicy{ResourcesExpr: kruise.ResourcesExpressions{Limits: &kruise.Expressions{CPU: word.Draw(rt, "cpu")}}}
			}
			if rapid.Bool().Draw(rt, "init") {
				s.Spec.InitContainers = append(s.Spec.InitContainers, c)
			} else {
				s.Spec.Containers = append(s.Spec.Containers, c)
			}
		}
		if rapid.Bool().Draw(rt, "patch") {
			s.Spec.PatchPodMetadata = []kruise.MetadataPatch{{PatchPolicy: kruise.PatchPolicy(word.Draw(rt, "patchPolicy")), Annotations: map[string]string{"json": word.Draw(rt, "value")}}}
		}
		s.Spec.UpdateStrategy.Partition = value(word.Draw(rt, "partition"))
		s = kruise.WithDefaults(s)
		kruise.Validate(s)
		require.NotEmpty(rt, sidecarset.Hash(s))
		_, err := injectNew(podFrom(t, shopPod), sidecarset.Version{Set: s})
		if err != nil {
			require.ErrorContains(rt, err, "cannot inject SidecarSet ")
		}
		sidecarset.Pick(&s.Spec.UpdateStrategy, fleet(3), true)
	})
}
