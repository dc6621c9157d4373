package prereq

// RequiredPath is a path of the host that must answer before a pod can start.
type RequiredPath struct {
	Volume, Path string
	// Type is that of a hostPath or a PersistentVolume. It is empty if the path need not exist.
	Type string
	// RecordsDir holds the record of the disk on which the path was last used. It is empty if the pod does not wait for that disk.
	RecordsDir string
}
