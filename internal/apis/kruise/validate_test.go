package kruise_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"sigs.k8s.io/yaml"

	"nodelet.dev/nodelet/internal/apis/kruise"
)

const webSelector = "selector: {matchLabels: {app: web}}\n"

func setOf(t *testing.T, spec string) *kruise.SidecarSet {
	t.Helper()
	s := &kruise.SidecarSet{}
	require.NoError(t, yaml.UnmarshalStrict([]byte(spec), &s.Spec))
	return s
}

func defaulted(t *testing.T, name, spec string) *kruise.SidecarSet {
	t.Helper()
	s := kruise.WithDefaults(setOf(t, spec))
	s.Name = name
	return s
}

// formatErrors formats one error per line.
func formatErrors(list field.ErrorList) string {
	var out []string
	for _, e := range list {
		out = append(out, e.Error())
	}
	return strings.Join(out, "\n")
}

// TestValidate checks the message of each rule. An empty want means that the set is valid.
func TestValidate(t *testing.T) {
	oneContainer := "containers: [{name: c, image: x}]\n"
	for name, c := range map[string]struct{ spec, want string }{
		"valid":                              {webSelector + oneContainer, ""},
		"only an init container":             {webSelector + "initContainers: [{name: c, image: x}]", ""},
		"no containers":                      {webSelector, "spec.containers: Required value: must have at least one container"},
		"no selector":                        {oneContainer, "spec.selector: Required value: must select the pods to inject into"},
		"an empty selector":                  {"selector: {}\n" + oneContainer, "spec.selector: Required value: an empty selector would select everything"},
		"invalid selector":                   {"selector: {matchExpressions: [{key: a, operator: Never}]}\n" + oneContainer, `spec.selector.matchExpressions[0].operator: Invalid value: "Never": not a valid selector operator`},
		"an empty namespace selector":        {webSelector + "namespaceSelector: {}\n" + oneContainer, "spec.namespaceSelector: Required value"},
		"invalid inject policy":              {webSelector + "containers: [{name: c, image: x, podInjectPolicy: Middle}]", `spec.containers[0].podInjectPolicy: Unsupported value: "Middle": supported values: "BeforeAppContainer", "AfterAppContainer"`},
		"invalid upgrade type":               {webSelector + "containers: [{name: c, image: x, upgradeStrategy: {upgradeType: Warm}}]", `spec.containers[0].upgradeStrategy.upgradeType: Unsupported value: "Warm"`},
		"hot upgrade without an empty image": {webSelector + "containers: [{name: c, image: x, upgradeStrategy: {upgradeType: HotUpgrade}}]", "spec.containers[0].upgradeStrategy.hotUpgradeEmptyImage: Required value: the standby slot needs an image"},
		"hot-upgrade slot name conflict":     {webSelector + "containers: [{name: c, image: x, upgradeStrategy: {upgradeType: HotUpgrade, hotUpgradeEmptyImage: e}}, {name: c-2, image: x}]", `spec.containers[0].name: Invalid value: "c": another container has the name of one of its two slots`},
		"init slot name conflict":            {webSelector + "updateStrategy: {type: NotUpdate}\ncontainers: [{name: c-1, image: x}]\ninitContainers: [{name: c, image: x, restartPolicy: Always, upgradeStrategy: {upgradeType: HotUpgrade, hotUpgradeEmptyImage: e}}]", `spec.initContainers[0].name: Invalid value: "c": another container has the name of one of its two slots`},
		"hot-upgrade slot name too long":     {webSelector + "containers: [{name: " + strings.Repeat("c", 62) + ", image: x, upgradeStrategy: {upgradeType: HotUpgrade, hotUpgradeEmptyImage: e}}]", "spec.containers[0].name: Too long: may not be more than 61 bytes"},
		"slot name of maximum length":        {webSelector + "containers: [{name: " + strings.Repeat("c", 61) + ", image: x, upgradeStrategy: {upgradeType: HotUpgrade, hotUpgradeEmptyImage: e}}]", ""},
		"container name of maximum length":   {webSelector + "containers: [{name: " + strings.Repeat("c", 63) + ", image: x}]", ""},
		"invalid percentage":                 {webSelector + oneContainer + "updateStrategy: {maxUnavailable: '1.5%'}", `spec.updateStrategy.maxUnavailable: Invalid value: "1.5%": must be a number or a percent, such as 3 or 25%`},
		"empty update selector":              {webSelector + oneContainer + "updateStrategy: {selector: {}}", "spec.updateStrategy.selector: Required value: an empty selector would select everything"},
		"two invalid expressions":            {webSelector + "containers: [{name: c, image: x, resourcesPolicy: {targetContainersMode: sum, resourcesExpr: {limits: {cpu: memory}, requests: {memory: '1/0'}}}}]", "spec.containers[0].resourcesPolicy.resourcesExpr.limits.cpu: Invalid value: \"memory\"\nspec.containers[0].resourcesPolicy.resourcesExpr.requests.memory: Invalid value: \"1/0\": division by zero"},
		"native sidecar resourcesPolicy":     {webSelector + "updateStrategy: {type: NotUpdate}\ninitContainers: [{name: c, image: x, restartPolicy: Always, resourcesPolicy: {targetContainersMode: max, resourcesExpr: {limits: {cpu: cpu}}}}]", ""},
		"init container transferEnv":         {webSelector + "initContainers: [{name: c, image: x, transferEnv: [{envName: A}]}]", "spec.initContainers[0].transferEnv[0].sourceContainerName: Required value"},
		"invalid share policies":             {webSelector + "containers: [{name: c, image: x, shareVolumePolicy: {type: perhaps}, shareVolumeDevicePolicy: {type: never}}]", "spec.containers[0].shareVolumePolicy.type: Unsupported value: \"perhaps\": supported values: \"enabled\", \"disabled\"\nspec.containers[0].shareVolumeDevicePolicy.type: Unsupported value: \"never\": supported values: \"enabled\", \"disabled\""},
		"transferEnv without source":         {webSelector + "containers: [{name: c, image: x, transferEnv: [{envName: A}]}]", "spec.containers[0].transferEnv[0].sourceContainerName: Required value"},
		"transferEnv with two sources":       {webSelector + "containers: [{name: c, image: x, transferEnv: [{envName: A, sourceContainerName: a, sourceContainerNameFrom: {fieldRef: {fieldPath: \"metadata.labels['a']\"}}}]}]", "spec.containers[0].transferEnv[0].sourceContainerNameFrom: Forbidden: may not be used together with sourceContainerName"},
		"invalid transferEnv fieldPath":      {webSelector + "containers: [{name: c, image: x, transferEnv: [{envName: A, sourceContainerNameFrom: {fieldRef: {fieldPath: metadata.name}}}]}]", "must be metadata.labels['KEY'] or metadata.annotations['KEY']"},
		"transferEnv without envName":        {webSelector + "containers: [{name: c, image: x, transferEnv: [{sourceContainerName: a}]}]", "spec.containers[0].transferEnv[0].envName: Required value"},
		"valid resourcesExpr":                {webSelector + "containers: [{name: c, image: x, resourcesPolicy: {targetContainersMode: sum, resourcesExpr: {limits: {cpu: 'max(cpu*50%, 50m)', memory: 200Mi}}}}]", ""},
		"invalid expression":                 {webSelector + "containers: [{name: c, image: x, resourcesPolicy: {targetContainersMode: sum, resourcesExpr: {requests: {memory: cpu}}}}]", `spec.containers[0].resourcesPolicy.resourcesExpr.requests.memory: Invalid value: "cpu": "cpu" is neither`},
		"missing resourcesExpr":              {webSelector + "containers: [{name: c, image: x, resourcesPolicy: {targetContainersMode: max}}]", "spec.containers[0].resourcesPolicy.resourcesExpr: Required value"},
		"resourcesPolicy and resources":      {webSelector + "containers: [{name: c, image: x, resources: {limits: {cpu: 1}}, resourcesPolicy: {targetContainersMode: max, resourcesExpr: {limits: {cpu: cpu}}}}]", "spec.containers[0].resourcesPolicy: Forbidden: may not be used together with resources"},
		"invalid mode and regex":             {webSelector + "containers: [{name: c, image: x, resourcesPolicy: {targetContainersMode: mean, targetContainersNameRegex: '[', resourcesExpr: {limits: {cpu: cpu}}}}]", "spec.containers[0].resourcesPolicy.targetContainersMode: Unsupported value: \"mean\": supported values: \"sum\", \"max\"\nspec.containers[0].resourcesPolicy.targetContainersNameRegex: Invalid value"},
		"init container resourcesPolicy":     {webSelector + "initContainers: [{name: c, image: x, resourcesPolicy: {targetContainersMode: max, resourcesExpr: {limits: {cpu: cpu}}}}]", "spec.initContainers[0].resourcesPolicy: Forbidden: may not be set on a regular init container"},
		"native sidecar, RollingUpdate":      {webSelector + "initContainers: [{name: c, image: x, restartPolicy: Always}]", `spec.updateStrategy.type: Invalid value: "RollingUpdate": native sidecars are updated in place only with the annotation nodelet.dev/update-scope: Container; else use NotUpdate`},
		"native sidecars":                    {webSelector + "updateStrategy: {type: NotUpdate}\ninitContainers: [{name: c, image: x, restartPolicy: Always}]", ""},
		"invalid strategy":                   {webSelector + oneContainer + "updateStrategy: {type: Sometimes}", `spec.updateStrategy.type: Unsupported value: "Sometimes"`},
		"invalid rollout limits":             {webSelector + oneContainer + "updateStrategy: {partition: -1, maxUnavailable: some}", "spec.updateStrategy.partition: Invalid value: \"-1\": must not be negative\nspec.updateStrategy.maxUnavailable: Invalid value: \"some\": must be a number or a percent, such as 3 or 25%"},
		"over 100 percent":                   {webSelector + oneContainer + "updateStrategy: {partition: 101%}", `spec.updateStrategy.partition: Invalid value: "101%": must not be more than 100%`},
		"NotUpdate ignores the partition":    {webSelector + oneContainer + "updateStrategy: {type: NotUpdate, partition: -1}", ""},
		"selector and partition":             {webSelector + oneContainer + "updateStrategy: {partition: 1, selector: {matchLabels: {a: b}}}", "spec.updateStrategy.partition: Forbidden: may not be used together with selector"},
		"selector and no partition":          {webSelector + oneContainer + "updateStrategy: {partition: 0%, selector: {matchLabels: {a: b}}}", ""},
		"both priorities":                    {webSelector + oneContainer + "updateStrategy: {priorityStrategy: {orderPriority: [{orderedKey: a}], weightPriority: [{weight: 1, matchSelector: {matchLabels: {a: b}}}]}}", "spec.updateStrategy.priorityStrategy.orderPriority: Forbidden"},
		"invalid weight":                     {webSelector + oneContainer + "updateStrategy: {priorityStrategy: {weightPriority: [{weight: 101, matchSelector: {}}]}}", "spec.updateStrategy.priorityStrategy.weightPriority[0].weight: Invalid value: 101: must be from 0 to 100\nspec.updateStrategy.priorityStrategy.weightPriority[0].matchSelector: Required value"},
		"empty orderedKey":                   {webSelector + oneContainer + "updateStrategy: {priorityStrategy: {orderPriority: [{orderedKey: ''}]}}", "spec.updateStrategy.priorityStrategy.orderPriority[0].orderedKey: Required value"},
		"invalid scatter terms":              {webSelector + oneContainer + "updateStrategy: {scatterStrategy: [{key: a, value: b}, {key: a, value: c}, {key: a, value: b}, {key: '', value: d}]}", "spec.updateStrategy.scatterStrategy[2]: Duplicate value: \"a=\\\"b\\\"\"\nspec.updateStrategy.scatterStrategy[3].key: Required value"},
		"unnamed revision":                   {webSelector + oneContainer + "injectionStrategy: {revision: {policy: Perhaps}}", "spec.injectionStrategy.revision: Required value: one of customVersion and revisionName\nspec.injectionStrategy.revision.policy: Unsupported value: \"Perhaps\""},
		"invalid metadata patches":           {webSelector + oneContainer + "patchPodMetadata: [{patchPolicy: Retain, annotations: {a: b}}, {annotations: {a: c}}, {patchPolicy: Never}]", "spec.patchPodMetadata[1].annotations[a]: Duplicate value: \"a\"\nspec.patchPodMetadata[2].annotations: Required value: must have at least one annotation\nspec.patchPodMetadata[2].patchPolicy: Unsupported value: \"Never\""},
		"negative history limit":             {webSelector + oneContainer + "revisionHistoryLimit: -1", "spec.revisionHistoryLimit: Invalid value: -1: must not be negative"},
	} {
		t.Run(name, func(t *testing.T) {
			got := formatErrors(kruise.Validate(defaulted(t, "mesh", c.spec)))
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
	require.Contains(t, formatErrors(kruise.Validate(defaulted(t, "a.b", webSelector+oneContainer))), `metadata.name: Invalid value: "a.b": must consist of letters, digits and '-'`)
	require.Contains(t, formatErrors(kruise.Validate(defaulted(t, strings.Repeat("a", 64), webSelector+oneContainer))), "metadata.name: Too long")
}
