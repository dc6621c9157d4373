package volumes

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/claims"
	"nodelet.dev/nodelet/internal/pod"
)

// marksDir holds, below the volumes of a pod, a directory for each claim that is set up.
const marksDir = "nodelet.dev~local"

// claimPlugin mounts the storage of a PersistentVolumeClaim.
type claimPlugin struct{ *host }

func (cp claimPlugin) setUp(ctx context.Context, p *corev1.Pod, v *corev1.Volume) error {
	_, err := cp.source(ctx, p, v)
	return err
}

// source prepares the storage of a claim and returns its host path. It also runs before each container is created:
// the disk may have been unmounted since, and the runtime would create the missing path.
func (cp claimPlugin) source(ctx context.Context, p *corev1.Pod, v *corev1.Volume) (source, error) {
	key := pod.Refer(p, v.PersistentVolumeClaim.ClaimName)
	mark := filepath.Join(cp.PodDir(p.UID), volumesDir, marksDir, v.Name)
	first := !exists(mark)
	volume, problem := cp.locate(key, first)
	if problem != "" {
		return source{}, pod.Errorf(pod.ClassMissing, ReasonFailedMount, "cannot set up volume %q: %s", v.Name, problem)
	}
	if _, err := volume.GroupID(); err != nil && first {
		return source{}, failed(v.Name, "the PersistentVolume of claim %s: %w", key, err)
	}
	// fsGroup applies once per pod, so that modes set by its containers survive: databases and ssh refuse keys that a
	// group can read. As with the kubelet, it never applies to a hostPath volume, or to a local one that another pod uses.
	path, applyGroup := volume.Path, false
	if path == "" {
		path = cp.Claims.dir(key.NamespacedName)
		created, err := cp.Claims.createDir(path)
		if err != nil {
			return source{}, failed(v.Name, "cannot create its directory: %w", err)
		}
		applyGroup = first || created
	} else if err := checkVolume(v.Name, volume); err != nil {
		return source{}, err
	}
	if volume.Type == claims.TypeLocal {
		applyGroup = first && !cp.usedByOthers(p, path)
		mark = filepath.Join(mark, digest(path), digest(pod.KeyOf(p).String()))
	}
	if group := fsGroup(p); group != nil && applyGroup && !v.PersistentVolumeClaim.ReadOnly {
		if err := giveToGroup(ctx, path, *group, p.Spec.SecurityContext.FSGroupChangePolicy); err != nil {
			return source{}, failed(v.Name, "cannot give it to group %d: %w", *group, err)
		}
	}
	if err := os.MkdirAll(mark, dirMode); err != nil {
		return source{}, failed(v.Name, "cannot record that it is set up: %w", err)
	}
	return source{path: path, readOnly: v.PersistentVolumeClaim.ReadOnly}, nil
}

// locate returns the volume of a claim, which is zero for its own directory, or why the pod must wait. first is false for
// a pod that already uses the claim.
func (cp claimPlugin) locate(key pod.ObjectKey, first bool) (volume claims.Volume, problem string) {
	o, held := cp.objects.Claim(key)
	if key.Cluster && held {
		kind, known := o.Annotations[pod.VolumeTypeAnnotation]
		if !known {
			kind = claims.TypeUnknown
		}
		volume = claims.Volume{Path: o.Annotations[pod.VolumePathAnnotation], Type: kind, Group: o.Annotations[claims.GroupAnnotation]}
		if volume.Path != "" && !first {
			return volume, "" // an unsupported setting holds only new pods
		}
		return volume, o.Annotations[pod.VolumeProblemAnnotation]
	}
	if !key.Cluster {
		// An undeclared claim stays available to its current pods, and to all while the object is held: that of a
		// scaled-down StatefulSet, or of a source that has not delivered yet. It never gets new storage.
		switch c, found := cp.Claims.Get(key.NamespacedName); {
		case c.Pending != "":
			return volume, "PersistentVolumeClaim " + key.String() + " is pending: " + c.Pending
		case c.Declared, found && (held || !first):
			return c.Volume, ""
		}
	}
	return volume, "PersistentVolumeClaim " + key.String() + " is not there; the pod starts when it is"
}

// checkVolume checks the path of a PersistentVolume as the kubelet does.
func checkVolume(name string, v claims.Volume) error {
	if v.Type != claims.TypeLocal && v.Type != claims.TypeUnknown {
		return checkHostPath(name, &corev1.HostPathVolumeSource{Path: v.Path, Type: new(corev1.HostPathType(v.Type))})
	}
	info, err := os.Stat(v.Path)
	if err != nil {
		return failed(name, "cannot use path %q of its PersistentVolume: %w; is the disk mounted?", v.Path, withoutPath(err))
	}
	if v.Type == claims.TypeLocal && info.Mode().Type() == fs.ModeDevice {
		return failed(name, "path %q of its local PersistentVolume is a block device, which nodelet does not format or mount; "+
			"mount it on the node and use that directory", v.Path)
	}
	if v.Type == claims.TypeLocal && !info.IsDir() {
		return failed(name, "path %q of its local PersistentVolume must be a directory, but is %s", v.Path, nameOfMode(info.Mode()))
	}
	return nil
}

// usedByOthers reports whether a pod of another name has set up a local volume. An earlier pod of the same name has
// stopped, even if its directory is still there.
func (cp claimPlugin) usedByOthers(p *corev1.Pod, path string) bool {
	marks, _ := fs.Glob(os.DirFS(cp.pods), filepath.Join("*", volumesDir, marksDir, "*", digest(path), "*")) // the pattern is valid
	return slices.ContainsFunc(marks, func(mark string) bool { return filepath.Base(mark) != digest(pod.KeyOf(p).String()) })
}

// digest turns any text into a file name.
func digest(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:8])
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}
