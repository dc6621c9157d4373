package images

import (
	"cmp"
	"maps"
	"slices"
	"sync"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/store"
)

// kindLastRun is the kind of the state file entries that hold a lastRun.
const kindLastRun = "ImageLastRun"

// lastRun is the image that a workload or a bare pod last ran under one name. Unlike a pod's record, it outlives the pod.
type lastRun struct {
	Owner string `json:"owner"`
	Image string `json:"image"` // the full name
	Ref   string `json:"ref"`   // an ID, or a name with a digest
	// RefusalClass and RefusalMessage are set from a fallback to Ref until the owner's next successful pull.
	RefusalClass   pod.Class `json:"refusalClass,omitempty"`
	RefusalMessage string    `json:"refusalMessage,omitempty"`
	// NeverHid means that no run is known in which a VOLUME of the image hid a durable volume. nodelet 0.6.0 did not record that.
	NeverHid bool `json:"neverHid,omitempty"`
}

func newLastRun(p *corev1.Pod, image string) lastRun {
	return lastRun{Owner: objects.OwnerOf(p).String(), Image: fullName(image)}
}

func (r lastRun) key() string     { return r.Owner + " " + r.Image }
func (r lastRun) isRefused() bool { return r.RefusalClass != pod.ClassNone }

// lastRuns stores and caches the lastRun entries. It is safe for concurrent use.
type lastRuns struct {
	store *store.Store // asynchronous: a write only queues its value

	mu      sync.Mutex // guards entries, and keeps their writes in order
	entries map[string]lastRun
}

func loadLastRuns(db *store.Store) *lastRuns {
	stored, err := store.Collection[lastRun](kindLastRun).Load(db)
	if err != nil {
		klog.ErrorS(err, "Cannot load which images the workloads last ran")
	}
	l := &lastRuns{store: db.Async(), entries: map[string]lastRun{}}
	maps.Copy(l.entries, stored)
	return l
}

func (l *lastRuns) get(p *corev1.Pod, image string) lastRun {
	key := newLastRun(p, image).key()
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.entries[key]
}

// update edits an entry, and writes it only if it has changed.
func (l *lastRuns) update(p *corev1.Pod, image string, edit func(*lastRun)) {
	empty := newLastRun(p, image)
	l.mu.Lock()
	defer l.mu.Unlock()
	before := cmp.Or(l.entries[empty.key()], empty)
	after := before
	edit(&after)
	if after == before {
		return
	}
	l.entries[after.key()] = after
	if err := l.store.PutEntry(kindLastRun, after.key(), after); err != nil {
		klog.ErrorS(err, "Cannot store which image a workload last ran", "workload", after.Owner, "image", image)
	}
}

func (l *lastRuns) isEmpty() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.entries) == 0
}

func (l *lastRuns) hasRefusal() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, r := range l.entries {
		if r.isRefused() {
			return true
		}
	}
	return false
}

// prune deletes the entries whose owner or image name is no longer in use. It checks the two separately, because between the
// runs of a CronJob only a SidecarSet names the image of its sidecar.
func (l *lastRuns) prune(inUse objects.InUse) {
	owners, images := map[string]bool{}, map[string]bool{}
	for image, users := range inUse.Images {
		images[fullName(image)] = true
		for _, user := range users {
			owners[user.Owner.String()] = true
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for key, r := range l.entries {
		if owners[r.Owner] && images[r.Image] {
			continue
		}
		delete(l.entries, key)
		if err := l.store.SaveEntries(kindLastRun, nil, []string{key}); err != nil {
			klog.ErrorS(err, "Cannot delete which image a workload last ran", "workload", r.Owner, "image", r.Image)
		}
	}
}

// alwaysPulled returns the images that a container pulls at each start: its own, and those of its image volumes. It returns none
// on the node of a cluster, where a refusal is final.
func (m *Manager) alwaysPulled(p *corev1.Pod, c *corev1.Container) (images []string) {
	if m.Config.Load().JoinsCluster() {
		return nil
	}
	if c.ImagePullPolicy == corev1.PullAlways {
		images = append(images, c.Image)
	}
	for _, v := range imageVolumes(p, c) {
		if v.Image.PullPolicy == corev1.PullAlways {
			images = append(images, v.Image.Reference)
		}
	}
	return images
}

// recordedImages returns the images of a container whose last run matters: for a refused pull, or for [Manager.MayHideVolume].
func (m *Manager) recordedImages(p *corev1.Pod, c *corev1.Container) []string {
	images := m.alwaysPulled(p, c)
	if pod.WritesDurableVolume(&p.Spec, c) && !m.Config.Load().JoinsCluster() {
		images = append(images, c.Image)
	}
	return images
}

// MayHideVolume reports whether a pod's owner keeps starting although a VOLUME of an image hides a durable volume, because the owner
// has run that way before. The node of a cluster starts every such pod, like the kubelet.
func (m *Manager) MayHideVolume(p *corev1.Pod, image string) bool {
	run := m.lastRuns.get(p, image)
	return run.Ref != "" && !run.NeverHid || m.Config.Load().JoinsCluster()
}

// RecordRun records the images from which a container was created. It does so even without the local fallback, which is often
// enabled only once a registry refuses.
func (m *Manager) RecordRun(p *corev1.Pod, container, ref string, mounts []pod.Mount, hidesVolume bool) {
	c, _ := pod.Find(&p.Spec, container)
	if c == nil {
		return
	}
	refs := map[string]string{c.Image: ref}
	for _, mount := range mounts {
		refs[mount.Image] = mount.ImageRef
	}
	for _, image := range m.recordedImages(p, c) {
		m.lastRuns.update(p, image, func(r *lastRun) { r.Ref, r.NeverHid = refs[image], (r.Ref == "" || r.NeverHid) && !hidesVolume })
	}
}

// recordStoredRuns derives missing entries from the newest stored pods, which an earlier version of nodelet may have started.
func (m *Manager) recordStoredRuns() {
	if m.Config.Load().JoinsCluster() {
		return
	}
	stored, _ := m.Store.All() // the agent reports unreadable pods
	newestFirst := func(a, b pod.Instance) int { return compareAge(a.Pod, b.Pod) }
	for _, instance := range slices.SortedFunc(slices.Values(stored), newestFirst) {
		for c := range pod.Containers(&instance.Pod.Spec) {
			for _, image := range m.recordedImages(instance.Pod, c) {
				ref := lastRefOf(instance.Record.Container(c.Name), image)
				m.lastRuns.update(instance.Pod, image, func(r *lastRun) { r.Ref = cmp.Or(r.Ref, ref) })
			}
		}
	}
}

// compareAge orders pods from the newest to the oldest.
func compareAge(a, b *corev1.Pod) int {
	return cmp.Or(b.CreationTimestamp.Compare(a.CreationTimestamp.Time), cmp.Compare(a.Name, b.Name), cmp.Compare(a.UID, b.UID))
}

// lastRefOf returns the image of a container's latest instance, or "" if that instance had another image name.
func lastRefOf(record pod.ContainerRecord, image string) string {
	name, ref := record.RunningSpec.Image, record.RunningSpec.ImageID
	if exit := cmp.Or(record.Exit, record.Previous); record.Running == "" && exit != nil {
		name, ref = exit.Image, cmp.Or(exit.Inputs.ImageID, exit.ImageID)
	}
	if fullName(name) != fullName(image) {
		return ""
	}
	return ref
}
