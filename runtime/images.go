package runtime

import (
	"context"
	"time"

	corev1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/pod"
)

// ImageRequest describes the image that a container needs.
type ImageRequest struct {
	Pod       *corev1.Pod
	Container *corev1.Container
	// Auths are the pod's credentials. They are tried in order, before the node's credentials.
	Auths []Auth
	// FallbackLocal allows the local image despite pull policy Always if the registry is unavailable.
	FallbackLocal bool
	// Pulling, if set, is called once before the registry is contacted.
	Pulling func()
}

// Image is an image on the node.
type Image struct {
	// Ref is the immutable reference that the runtime resolved the name to.
	Ref       string
	SizeBytes int64
	// Took is the duration of the pull, and Waited is the time that the pull spent in the queue.
	Took, Waited time.Duration
	// Present reports that the image was already on the node.
	Present bool
	// Instead is the pull error that caused the fallback to the local image. See ImageRequest.FallbackLocal.
	Instead error
	// The image's user is UserUID if that is set, and otherwise Username. If neither is set, the image runs as root.
	UserUID  *int64
	Username string
}

// PullImage ensures that a container's image is on the node, according to its pull policy. Requests for the same image and
// credentials share one pull, which is cancelled only when all of those requests are cancelled.
func (c *Client) PullImage(ctx context.Context, r ImageRequest) (Image, error) {
	return c.images.ensureImage(ctx, r)
}

// PrePullImage pulls an image before a pod needs it, with auths and then the node's credentials. It bypasses the concurrency
// and rate limits, so callers should run one pre-pull at a time. A pod that needs the image joins the pull.
//
// A local image is pulled again only if refresh is set and its tag is "latest".
func (c *Client) PrePullImage(ctx context.Context, image string, auths []Auth, refresh bool) (Image, error) {
	return c.images.prePull(ctx, image, auths, refresh)
}

// SetPullRate updates Options.PullQPS and PullBurst. Queued pulls keep their place.
func (c *Client) SetPullRate(qps float64, burst int) {
	c.images.pulls.setRate(qps, burst)
}

// PullsWaiting returns the number of queued pulls. A shared pull counts once.
func (c *Client) PullsWaiting() int { return int(c.images.pulls.waiting.Load()) }

// ImageRef resolves an image name on the node. It returns "" if the image is absent.
func (c *Client) ImageRef(ctx context.Context, name string) (string, error) {
	image, _, err := c.images.imageStatus(ctx, name)
	return image.Ref, wrapError(err, ReasonInspectImage, "look up image %q", name)
}

// StoredImage is an image on the node, with all its names.
type StoredImage struct {
	ID        string
	Names     []string // tags and digests
	SizeBytes int64
	// Pinned exempts the image from garbage collection. containerd 1.6 never sets it.
	Pinned bool
}

// Images lists the images on the node.
func (c *Client) Images(ctx context.Context) ([]StoredImage, error) {
	list, err := c.cri.ListImages(ctx, &runtimeapi.ListImagesRequest{})
	if err != nil {
		return nil, wrapError(err, "", "list images")
	}
	out := make([]StoredImage, 0, len(list.GetImages()))
	for _, i := range list.GetImages() {
		s := StoredImage{ID: i.GetId(), SizeBytes: int64(min(i.GetSize(), 1<<62)), Pinned: i.GetPinned()}
		s.Names = append(append(s.Names, i.GetRepoTags()...), i.GetRepoDigests()...)
		out = append(out, s)
	}
	return out, nil
}

// ImagesInUse returns the image names and IDs of all containers, whatever their owner and state. CRI does not report
// the images of sandboxes.
func (c *Client) ImagesInUse(ctx context.Context) ([]string, error) {
	list, err := c.cri.ListContainers(ctx, &runtimeapi.ListContainersRequest{})
	if err != nil {
		return nil, wrapError(err, "", "list containers")
	}
	var out []string
	for _, l := range list.GetContainers() {
		for _, name := range []string{l.GetImageId(), l.GetImageRef(), l.GetImage().GetImage(), l.GetImage().GetUserSpecifiedImage()} {
			if name != "" {
				out = append(out, name)
			}
		}
	}
	return out, nil
}

// RemoveImage removes an image with all its names. A missing image is not an error.
func (c *Client) RemoveImage(ctx context.Context, id string) error {
	_, err := c.cri.RemoveImage(ctx, &runtimeapi.RemoveImageRequest{Image: &runtimeapi.ImageSpec{Image: id}})
	if isNotFound(err) {
		return nil
	}
	return wrapError(err, "", "remove image %s", id)
}

// ImageFilesystem returns a directory of the file system that holds the images.
func (c *Client) ImageFilesystem(ctx context.Context) (string, error) {
	info, err := c.cri.ImageFsInfo(ctx, &runtimeapi.ImageFsInfoRequest{})
	if err != nil {
		return "", wrapError(err, "", "get the image file system")
	}
	for _, f := range info.GetImageFilesystems() {
		if dir := f.GetFsId().GetMountpoint(); dir != "" {
			return dir, nil
		}
	}
	return "", pod.Errorf(pod.ClassUnknown, "", "cannot get the image file system: the runtime reports none")
}
