package problems

import (
	"strings"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
)

// KeptFile has the faults of the file that holds the kept objects for a backup.
type KeptFile struct {
	Path string
	// WriteErr is why the file is out of date.
	WriteErr error
	// Unused has the paths of the files that the agent has moved aside, because it could not use them.
	Unused []string
}

func (f *findings) addKeptFile(file KeptFile) {
	p := agentapi.Problem{Kind: apps.ProblemKeptObjectsAtRisk, Object: file.Path}
	switch {
	case len(file.Unused) > 0:
		p.Cause = "it was damaged or did not fit this machine's state, so a restored application may have the wrong keys"
		p.Remedy = "see nodelet events and nodelet help backup; then delete " + strings.Join(file.Unused, " and ")
		f.add(0, p)
	case file.WriteErr != nil:
		p.Cause, p.Detail = "it cannot be written, so a backup may lack passwords and keys", file.WriteErr.Error()
		p.Remedy = "check the disk, and the size of the kept objects; see nodelet help backup"
		f.add(0, p)
	}
}
