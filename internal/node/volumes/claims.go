package volumes

import (
	"cmp"
	"context"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	corev1 "k8s.io/api/core/v1"
	podutil "k8s.io/kubernetes/pkg/api/v1/pod"

	"nodelet.dev/nodelet/internal/apis/claims"
	"nodelet.dev/nodelet/internal/pod"
)

// claimPlugin mounts the storage of a PersistentVolumeClaim.
type claimPlugin struct{ *host }

func (cp claimPlugin) setUp(ctx context.Context, p *corev1.Pod, v *corev1.Volume) error {
	_, err := cp.source(ctx, p, v)
	return err
}

// source prepares the storage of a claim and returns its host path. It also runs before each container is created:
// the disk may have been unmounted since, and the runtime would create the missing path.
func (cp claimPlugin) source(ctx context.Context, p *corev1.Pod, v *corev1.Volume) (source, error) {
	name, readOnly, _ := pod.ClaimOf(p, v)
	marker := cp.markerPath(p, v)
	first := !exists(marker)
	volume, problem := cp.locate(p, name, first)
	if problem != "" {
		return source{}, pod.Errorf(pod.ClassMissing, ReasonFailedMount, "cannot set up volume %q: %s", v.Name, problem)
	}
	if _, err := volume.GroupID(); err != nil && first {
		return source{}, setUpError(v.Name, "the PersistentVolume of claim %s: %w", pod.RefKey(p, name), err)
	}
	from := source{name: volume.Name, readOnly: readOnly, remote: volume.Type == claims.TypeNFS, keepLabel: keepsLabel(volume, readOnly)}
	var err error
	switch {
	case volume.Type == claims.TypeCSI:
		return cp.csiClaim(ctx, p, v, name)
	case usedAsDevice(p, v):
		err = setUpError(v.Name, "volumeDevices needs a CSI volume, and PersistentVolume %s of claim %s is not one",
			volume.Name, pod.RefKey(p, name))
	case volume.Type == claims.TypeNFS:
		if inline, exists := findVolume(&p.Spec, volume.Name); exists && inline.NFS != nil { // both would have one mount point
			volume.Name = "pv~" + volume.Name
		}
		from.path, err = nfsPlugin(cp).mount(ctx, p, v.Name, volume)
	default:
		from.path, err = cp.directory(ctx, p, v, volume, first)
	}
	if err != nil {
		return source{}, err
	}
	if volume.Type == claims.TypeLocal || volume.Path == "" {
		marker = filepath.Join(marker, digest(cmp.Or(volume.Path, from.path)), digest(pod.KeyOf(p).String()))
	}
	if err := os.MkdirAll(marker, dirMode); err != nil {
		return source{}, setUpError(v.Name, "cannot record that it is set up: %w", err)
	}
	return from, nil
}

// keepsLabel reports whether SELinux relabelling skips a claim. As with the kubelet, a PersistentVolume is relabelled only
// if it is local and writable.
func keepsLabel(volume claims.Volume, readOnly bool) bool {
	return volume.Path != "" && (volume.Type != claims.TypeLocal || readOnly)
}

func usedAsDevice(p *corev1.Pod, v *corev1.Volume) bool {
	return !podutil.VisitContainers(&p.Spec, podutil.AllContainers, func(c *corev1.Container, _ podutil.ContainerType) bool {
		return !slices.ContainsFunc(c.VolumeDevices, func(d corev1.VolumeDevice) bool { return d.Name == v.Name })
	})
}

// directory prepares a claim whose data is in a directory of the host.
func (cp claimPlugin) directory(ctx context.Context, p *corev1.Pod, v *corev1.Volume, volume claims.Volume, first bool) (string, error) {
	name, readOnly, _ := pod.ClaimOf(p, v)
	target := cp.localPath(p, volume)
	if !first && isBindMounted(target) {
		return cp.mountLocal(ctx, p, v, volume.Path, target)
	}
	// fsGroup applies once per pod, so that modes set by its containers survive: databases and ssh refuse keys that a
	// group can read. As with the kubelet, it never applies to a hostPath volume, or to a local one that another pod uses.
	path, applyGroup := volume.Path, false
	if path == "" {
		path = cp.Claims.dir(pod.RefKey(p, name).NamespacedName)
		created, err := cp.Claims.createDir(path)
		if err != nil {
			return "", setUpError(v.Name, "cannot create its directory: %w", err)
		}
		// A surge pod must not take the files from the pods that serve. It gets their group instead: see WithVolumeGroups.
		applyGroup = created || first && (!pod.IsSurge(p) || !cp.usedByOthers(p, path))
	} else if err := checkVolume(v.Name, volume); err != nil {
		return "", err
	}
	if volume.Type == claims.TypeLocal {
		applyGroup = first && !cp.usedByOthers(p, path)
	}
	if applyGroup && !readOnly {
		if err := (Ownership{cp.events}).Apply(ctx, p, path); err != nil {
			return "", setUpError(v.Name, "%w", err)
		}
	}
	if target != "" {
		return cp.mountLocal(ctx, p, v, path, target)
	}
	return path, nil
}

// locate returns the volume of a claim, which is zero for its own directory, or why the pod must wait. first is false for
// a pod that already uses the claim.
func (cp claimPlugin) locate(p *corev1.Pod, name string, first bool) (volume claims.Volume, problem string) {
	key := pod.RefKey(p, name)
	o, stored := cp.objects.Claim(pod.RefKey(p, pod.ResolvedClaimName(p, name)))
	if !stored { // a standalone claim, or a cluster's claim that an earlier release stored
		o, stored = cp.objects.Claim(key)
	}
	if key.Cluster && stored {
		kind, known := o.Annotations[pod.VolumeTypeAnnotation]
		if !known {
			kind = claims.TypeUnknown
		}
		volume = claims.Volume{
			Name: o.Spec.VolumeName, Path: o.Annotations[pod.VolumePathAnnotation], Type: kind,
			Group: o.Annotations[claims.GroupAnnotation], Options: o.Annotations[pod.VolumeOptionsAnnotation],
		}
		if volume.Path != "" && !first {
			return volume, "" // an unsupported setting blocks only new pods
		}
		return volume, o.Annotations[pod.VolumeProblemAnnotation]
	}
	if !key.Cluster {
		// An undeclared claim stays available to its current pods, to earlier versions that need it, and to all while the
		// object is still stored: that of a scaled-down StatefulSet, or of a source that has not delivered yet. It never gets new storage.
		switch c, found := cp.Claims.Get(key.NamespacedName); {
		case c.Pending != "":
			return volume, "PersistentVolumeClaim " + key.String() + " is pending: " + c.Pending
		case c.Declared, found && (stored || !first || cp.Claims.keptFor(p, key.NamespacedName)):
			return c.Volume, ""
		}
	}
	return volume, "PersistentVolumeClaim " + key.String() + " not found; the pod starts once it exists"
}

// checkVolume checks the path of a PersistentVolume as the kubelet does.
func checkVolume(name string, v claims.Volume) error {
	if v.Type != claims.TypeLocal && v.Type != claims.TypeUnknown {
		return checkHostPath(name, &corev1.HostPathVolumeSource{Path: v.Path, Type: new(corev1.HostPathType(v.Type))})
	}
	info, err := os.Stat(v.Path)
	if err != nil {
		return setUpError(name, "cannot use path %q of its PersistentVolume: %w; is the disk mounted?", v.Path, withoutPath(err))
	}
	if v.Type == claims.TypeLocal && info.Mode().Type() == fs.ModeDevice {
		return setUpError(name, "path %q of its local PersistentVolume is a block device, which nodelet does not format or mount; "+
			"mount it on the node and use that directory", v.Path)
	}
	if v.Type == claims.TypeLocal && !info.IsDir() {
		return setUpError(name, "path %q of its local PersistentVolume must be a directory, but is %s", v.Path, nameOfMode(info.Mode()))
	}
	return nil
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}
