package agentapi

// RevisionImages lists the images that stored revisions need.
type RevisionImages struct {
	// Owners has the workloads and SidecarSets, such as "deployment/web", by the ID or name of an image.
	Owners map[string][]string `json:"owners"`
}
