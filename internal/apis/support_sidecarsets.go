package apis

import (
	"reflect"

	"nodelet.dev/nodelet/internal/apis/kruise"
)

// sidecarSetTable is the part of the support table about SidecarSets of version v1beta1.
func sidecarSetTable() map[string]rules {
	return map[string]rules{
		"kruise.SidecarSet": merge(honours("apiVersion", "kind", "metadata", "spec"), ignores("the node reports it", "status")),
		"kruise.Spec": honours("selector", "namespaceSelector", "initContainers", "containers", "volumes", "updateStrategy",
			"injectionStrategy", "imagePullSecrets", "revisionHistoryLimit", "patchPodMetadata", "customVersion"),
		"kruise.Container": merge(containerRules(),
			honours("podInjectPolicy", "upgradeStrategy", "shareVolumePolicy", "transferEnv", "resourcesPolicy"),
			rules{"shareVolumeDevicePolicy": {
				support: pointless, reason: "pods of this node have no block devices that could be shared",
				accepts: unshared(),
			}}),
		"kruise.UpgradeStrategy":      honours("upgradeType", "hotUpgradeEmptyImage"),
		"kruise.SharePolicy":          honours("type"),
		"kruise.TransferEnv":          honours("sourceContainerName", "sourceContainerNameFrom", "envName", "envNames"),
		"kruise.ContainerNameSource":  honours("fieldRef"),
		"kruise.ResourcesPolicy":      honours("targetContainersMode", "targetContainersNameRegex", "resourcesExpr"),
		"kruise.ResourcesExpressions": honours("limits", "requests"),
		"kruise.Expressions":          honours("cpu", "memory"),
		"kruise.UpdateStrategy": honours("type", "paused", "selector", "partition", "maxUnavailable", "priorityStrategy",
			"scatterStrategy"),
		"kruise.PriorityStrategy":  honours("weightPriority", "orderPriority"),
		"kruise.WeightTerm":        honours("weight", "matchSelector"),
		"kruise.OrderTerm":         honours("orderedKey"),
		"kruise.ScatterTerm":       honours("key", "value"),
		"kruise.InjectionStrategy": honours("paused", "revision"),
		"kruise.InjectionRevision": honours("customVersion", "revisionName", "policy"),
		"kruise.MetadataPatch":     honours("annotations", "patchPolicy"),
		"LabelSelector":            honours("matchLabels", "matchExpressions"),
		"LabelSelectorRequirement": honours("key", "operator", "values"),
	}
}

// unshared accepts a policy that says what happens anyway.
func unshared() acceptance {
	return acceptance{"type: disabled", func(_, v reflect.Value) bool {
		policy, ok := reflect.TypeAssert[*kruise.SharePolicy](v)
		return ok && policy.Type != kruise.ShareEnabled
	}}
}
