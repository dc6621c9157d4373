package local

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	containerd "github.com/containerd/containerd/v2/client"
	"github.com/containerd/containerd/v2/core/images"
	"github.com/containerd/errdefs"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// Image is a local image with all its names.
type Image struct {
	// ID is the digest of the image configuration, as in CRI.
	ID string `json:"id"`
	// Digest is that of the manifest or index of the first name.
	Digest string `json:"digest"`
	// Names are references by tag, and RepoDigests by digest.
	Names       []string `json:"names"`
	RepoDigests []string `json:"repoDigests"`
	// SizeBytes is the compressed size.
	SizeBytes int64 `json:"sizeBytes"`
	Pinned    bool  `json:"pinned"`
	// Archives are the files in the images directory from which it was imported.
	Archives []string `json:"archives"`
	UsedBy   []User   `json:"usedBy"`

	records []images.Image
}

// User is a container that uses an image, running or not. A sandbox has no
// container name.
type User struct {
	Namespace string `json:"namespace"`
	Pod       string `json:"pod"`
	Container string `json:"container"`
	// Workload is set instead of the other fields if only a good revision needs the image.
	Workload string `json:"workload,omitempty"`
}

// String returns the pod's namespace/name, or the workload.
func (u User) String() string {
	if u.Workload != "" {
		return u.Workload
	}
	if u.Pod == "" {
		return "a container outside any pod"
	}
	return u.Namespace + "/" + u.Pod
}

// List returns the local images, sorted by name.
func (c *Client) List(ctx context.Context) ([]Image, error) {
	records, err := c.client.ImageService().List(ctx)
	if err != nil {
		return nil, fmt.Errorf("cannot list the images of containerd: %w", err)
	}
	byID := map[string]*Image{}
	idOf := map[string]string{} // by name
	for i := range records {
		id, size, err := c.idAndSize(ctx, records[i])
		if errdefs.IsNotFound(err) {
			continue // its content is missing, or exists only for other platforms
		}
		if err != nil {
			return nil, fmt.Errorf("cannot read image %s: %w", records[i].Name, err)
		}
		idOf[records[i].Name] = id
		if byID[id] == nil {
			byID[id] = &Image{ID: id, SizeBytes: size, Names: []string{}, RepoDigests: []string{}, Archives: []string{}, UsedBy: []User{}}
		}
		byID[id].add(records[i])
	}
	if err := c.addUsers(ctx, byID, idOf); err != nil {
		return nil, err
	}
	out := make([]Image, 0, len(byID))
	for _, image := range byID {
		image.sort()
		if c.RevisionOwners != nil && len(image.UsedBy) == 0 {
			image.addRevisions(c.RevisionOwners())
		}
		out = append(out, *image)
	}
	slices.SortFunc(out, func(a, b Image) int {
		return cmp.Or(cmp.Compare(a.name(), b.name()), cmp.Compare(a.ID, b.ID))
	})
	return out, nil
}

func (c *Client) idAndSize(ctx context.Context, record images.Image) (id string, size int64, err error) {
	image := containerd.NewImageWithPlatform(c.client, record, c.platform)
	config, err := image.Config(ctx)
	if err != nil {
		return "", 0, err
	}
	size, err = image.Size(ctx)
	return config.Digest.String(), size, err
}

func (i *Image) add(record images.Image) {
	i.records = append(i.records, record)
	i.Pinned = i.Pinned || record.Labels[labelPinned] == valuePinned
	i.Archives = append(i.Archives, archiveNames(record.Labels)...)
	switch {
	case record.Name == i.ID:
	case strings.Contains(record.Name, "@"):
		i.RepoDigests = append(i.RepoDigests, record.Name)
	default:
		i.Names = append(i.Names, record.Name)
	}
}

func (i *Image) sort() {
	slices.Sort(i.Names)
	slices.Sort(i.RepoDigests)
	slices.Sort(i.Archives)
	i.Archives = slices.Compact(i.Archives)
	slices.SortFunc(i.UsedBy, func(a, b User) int {
		return cmp.Or(cmp.Compare(a.Namespace, b.Namespace), cmp.Compare(a.Pod, b.Pod), cmp.Compare(a.Container, b.Container))
	})
	for _, r := range i.records {
		if r.Name == i.name() {
			i.Digest = r.Target.Digest.String()
		}
	}
}

// name returns the first tag, or else a digest or the ID.
func (i *Image) name() string {
	switch {
	case len(i.Names) > 0:
		return i.Names[0]
	case len(i.RepoDigests) > 0:
		return i.RepoDigests[0]
	}
	return i.ID
}

// addUsers sets UsedBy. Sandboxes are listed through containerd, because CRI does not report their image.
func (c *Client) addUsers(ctx context.Context, byID map[string]*Image, idOf map[string]string) error {
	list, err := c.runtime.ListContainers(ctx, &runtimeapi.ListContainersRequest{})
	if err != nil {
		return fmt.Errorf("cannot list the containers of containerd: %w", err)
	}
	for _, container := range list.GetContainers() {
		ref := container.GetImageRef()
		if id, ok := idOf[ref]; ok {
			ref = id
		}
		if image := byID[ref]; image != nil {
			image.UsedBy = append(image.UsedBy, userOf(container.GetLabels()))
		}
	}
	sandboxes, err := c.client.ContainerService().List(ctx, labelSandbox)
	if err != nil {
		return fmt.Errorf("cannot list the sandboxes of containerd: %w", err)
	}
	for i := range sandboxes {
		if image := byID[idOf[sandboxes[i].Image]]; image != nil {
			image.UsedBy = append(image.UsedBy, userOf(sandboxes[i].Labels))
		}
	}
	return nil
}

// addRevisions adds the workloads that need an image to UsedBy. Tags do not count, because they may have moved.
func (i *Image) addRevisions(owners map[string][]string) {
	for _, ref := range append([]string{i.ID}, i.RepoDigests...) {
		for _, owner := range owners[ref] {
			if user := (User{Workload: owner}); !slices.Contains(i.UsedBy, user) {
				i.UsedBy = append(i.UsedBy, user)
			}
		}
	}
}

func userOf(labels map[string]string) User {
	return User{
		Namespace: labels["io.kubernetes.pod.namespace"], Pod: labels["io.kubernetes.pod.name"],
		Container: labels["io.kubernetes.container.name"],
	}
}
