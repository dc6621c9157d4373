package kruise

// The ConfigMap with the whitelist of annotations that sets may give to pods.
const (
	ConfigNamespace = "kruise-system"
	ConfigName      = "kruise-configuration"
	WhitelistKey    = "SidecarSet_PatchPodMetadata_WhiteList"
)
