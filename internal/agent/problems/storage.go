package problems

import (
	"fmt"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/host/printable"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/podsync/status"
)

// locationsMax limits the anonymous volumes that a problem lists.
const locationsMax = 10

const repairDisk = "see journalctl -k for disk errors; copy the data to another disk, then repair the file system with fsck and reboot"

// Storage lists the places where data cannot be kept.
type Storage struct {
	// ReadOnlyDirs are the directories of the agent and the runtime whose file systems refuse writes.
	ReadOnlyDirs []string
	// ReadOnly has each pod's writable mounts whose file systems refuse writes.
	ReadOnly map[types.UID][]Mount
	// Hiding has each pod's anonymous volumes that hide a part of a claim, a hostPath or an NFS export.
	Hiding map[types.UID][]Mount
	// OnFormerDisk has each pod's writable mounts whose host paths have led to another disk since their containers started.
	OnFormerDisk map[types.UID][]Mount
}

// Mount is a directory of the host that appears at Path in a container.
type Mount struct {
	Container, Path, HostPath string
	// Volume names the pod's volume that is mounted, or that is hidden by the mount.
	Volume string
	// SubPath is the part of the volume that is hidden.
	SubPath string
}

func (f *findings) addReadOnlyDirs(dirs []string) {
	if len(dirs) > 0 {
		f.add(0, agentapi.Problem{
			Kind: apps.ProblemReadOnlyDisk, Object: "node", Remedy: repairDisk,
			Cause: "the disk of " + strings.Join(dirs, " and ") + " is read-only or has failed, so nothing is saved there and no pod can start",
		})
	}
}

func (f *findings) addVolumeFaults(s subject) {
	var hiding []Mount
	var locations []string
	var newest time.Time
	for _, p := range s.pods {
		newest = pod.Latest(newest, p.CreationTimestamp.Time)
	}
	for _, p := range s.pods {
		hasEnded := status.Terminal(p.Status.Phase)
		if hasEnded && p.CreationTimestamp.Time.Before(newest) {
			continue // an earlier run of a CronJob may have a template that was corrected since
		}
		for _, m := range s.Storage.Hiding[p.UID] {
			hiding, locations = append(hiding, m), append(locations, fmt.Sprintf("%s of pod %s is in %s", m.Path, p.Name, m.HostPath))
		}
		if mounts := s.Storage.OnFormerDisk[p.UID]; len(mounts) > 0 {
			f.addFormerDisk(s, mounts[0])
		}
		// Most volumes are on the node's disk, whose failure needs only one message.
		if mounts := s.Storage.ReadOnly[p.UID]; len(mounts) > 0 && !hasEnded && len(s.Storage.ReadOnlyDirs) == 0 {
			f.addReadOnlyVolume(s, mounts[0])
		}
	}
	if len(hiding) == 0 {
		return
	}
	m := hiding[0]
	f.add(0, agentapi.Problem{
		Kind: apps.ProblemHiddenVolume, Object: s.name, Detail: printable.List(locations, "; ", locationsMax),
		Cause: fmt.Sprintf("the image of container %s declares the VOLUME %.200s, so the files there are not in volume %s, "+
			"and are lost when the container restarts", m.Container, m.Path, m.Volume),
		Remedy: fmt.Sprintf("copy the data out first, while the container runs; then add a second mount of the volume, "+
			"with mountPath %.200s and subPath %.200s; restore the data once this problem is gone; see nodelet help troubleshooting",
			m.Path, m.SubPath),
	})
}

func (f *findings) addFormerDisk(s subject, m Mount) {
	f.add(0, agentapi.Problem{
		Kind: apps.ProblemHiddenVolume, Object: s.name,
		Cause: fmt.Sprintf("a disk was mounted or unmounted after container %s had started, so what it writes to %s does not reach %s",
			m.Container, m.Path, m.HostPath),
		Remedy: "copy the new data out first, while the container runs; then mount the right disk, and run " + s.restartCommand(),
	})
}

func (f *findings) addReadOnlyVolume(s subject, m Mount) {
	f.add(0, agentapi.Problem{
		Kind: apps.ProblemReadOnlyDisk, Object: s.name, Detail: "the volume is at " + m.HostPath,
		Cause: fmt.Sprintf("the disk of volume %s is read-only or has failed, so container %s cannot write to %s",
			m.Volume, m.Container, m.Path),
		Remedy: repairDisk + "; if the disk is meant to be read-only, set readOnly: true in the volumeMount",
	})
}

// putHiddenDataFirst adds a warning to the other remedies of an object with a hidden volume, because most remedies restart a container.
func (f findings) putHiddenDataFirst() {
	hasHiddenData := map[string]bool{}
	for _, found := range f {
		if found.Kind == apps.ProblemHiddenVolume {
			hasHiddenData[found.Object] = true
		}
	}
	for i, found := range f {
		if hasHiddenData[found.Object] && found.Kind != apps.ProblemHiddenVolume {
			f[i].Remedy = "first copy out the data that its problem HiddenVolume names, which a restart would lose; then " + found.Remedy
		}
	}
}
