package runtime

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/distribution/reference"
	corev1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
	"k8s.io/utils/lru"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/runtime/convert"
)

// importTimeout bounds how long a pull waits for image imports.
const importTimeout = time.Minute

// maxCachedImages bounds the caches of image users and volumes.
const maxCachedImages = 1000

// imageManager applies pull policies, credentials and access rules. Its hooks are documented in [Options].
type imageManager struct {
	cri        runtimeapi.ImageServiceClient
	pulls      *pullScheduler
	imageUsers *lru.Cache // convert.ImageUser by image reference
	// declaredVolumes has the paths of the VOLUME instructions by image reference.
	declaredVolumes *lru.Cache

	access        ImageAccess
	credentials   func(ctx context.Context, image string) ([]Auth, error)
	waitForImport func(ctx context.Context) bool
	pullStarted   func(image string, stalled func()) (done func())
	wrapPull      func(ctx context.Context, image string, pull func(context.Context) error) error
	pulled        func(took time.Duration, sizeBytes int64)

	credentialsFile string
}

func newImageManager(cri runtimeapi.ImageServiceClient, pulls *pullScheduler, o Options) *imageManager {
	return &imageManager{
		cri: cri, pulls: pulls, imageUsers: lru.New(maxCachedImages), declaredVolumes: lru.New(maxCachedImages),
		access: o.Access, credentials: o.Credentials, waitForImport: o.WaitForImport, pullStarted: o.PullStarted, pulled: o.Pulled,
		wrapPull: o.WrapPull, credentialsFile: o.CredentialsFile,
	}
}

func (m *imageManager) ensureImage(ctx context.Context, r ImageRequest) (Image, error) {
	name, err := imageWithTag(r.Container.Image)
	if err != nil {
		return Image{}, imageError(pod.ClassInvalid, ReasonInvalidImage, "use", r.Container.Image, err)
	}
	policy := pullPolicy(r.Container.ImagePullPolicy, name)
	if policy != corev1.PullAlways {
		image, found, usable, err := m.localImage(ctx, name, r)
		switch {
		case err != nil:
			return Image{}, wrapError(err, ReasonInspectImage, "look up image %q", name)
		case usable:
			return image, nil
		case policy == corev1.PullNever && found:
			return Image{}, imageError(pod.ClassUnauthorized, ReasonNeverPull, "use", name,
				errors.New("it is on this node, but it was pulled with credentials that this pod does not have, and its pull policy is Never"))
		case policy == corev1.PullNever:
			return Image{}, imageError(pod.ClassNotFound, ReasonNeverPull, "use", name,
				errors.New("it is not on this node, and its pull policy is Never"))
		}
	}
	if r.Pulling != nil {
		r.Pulling()
	}
	image, err := m.pullWithCredentials(ctx, name, r.Auths, false)
	if err != nil {
		return m.fallBackToLocal(ctx, name, policy, r, err)
	}
	return image, nil
}

func (m *imageManager) prePull(ctx context.Context, image string, auths []Auth, refresh bool) (Image, error) {
	name, err := imageWithTag(image)
	if err != nil {
		return Image{}, imageError(pod.ClassInvalid, ReasonInvalidImage, "pull", image, err)
	}
	if !refresh || pullPolicy("", name) != corev1.PullAlways {
		found, _, usable, err := m.localImage(ctx, name, ImageRequest{Auths: auths})
		if err != nil {
			return Image{}, wrapError(err, ReasonInspectImage, "look up image %q", name)
		}
		if usable {
			return found, nil
		}
	}
	return m.pullWithCredentials(ctx, name, auths, true)
}

// fallBackToLocal implements ImageRequest.FallbackLocal, for sites that must start offline. It never overrides a registry's
// refusal: the local image would hide revoked access or a deleted tag.
func (m *imageManager) fallBackToLocal(
	ctx context.Context, name string, policy corev1.PullPolicy, r ImageRequest, failure error,
) (Image, error) {
	if policy != corev1.PullAlways || pod.IsPullRefusal(failure) || ctx.Err() != nil {
		return Image{}, failure
	}
	image, _, usable, err := m.localImage(ctx, name, r)
	if err != nil || !usable {
		return Image{}, failure // the pull error is the root cause
	}
	class, reason, cause := pod.ClassOf(failure), pod.ReasonOf(failure, ReasonPull), failure
	if reason != ReasonRegistry && class != pod.ClassDeadline { // such as a full disk, or a tag that has moved to another architecture
		image.Instead = failure
		if r.FallbackLocal {
			return image, nil
		}
		return Image{}, failure
	}
	if e, ok := errors.AsType[*registryUnreachableError](failure); ok {
		cause = e.cause // the advice to import the image does not apply
	}
	if !r.FallbackLocal {
		return Image{}, imageError(class, reason, "pull", name, registryUnreachable(cause,
			"to use the local copy, set imagePullFallback: Local in the configuration or imagePullPolicy: IfNotPresent in the pod"))
	}
	pullErr := pod.Errorf(class, reason, "cannot pull image %q: registry unreachable: %w", name, cause)
	image.Instead = pullErr // why the local image is used
	return image, nil
}

// localImage reports whether an image is on the node, and whether the pod may use it.
func (m *imageManager) localImage(ctx context.Context, name string, r ImageRequest) (image Image, found, usable bool, err error) {
	image, found, err = m.awaitImage(ctx, name)
	if err != nil || !found {
		return image, found, false, err
	}
	image.Present = true
	return image, true, m.access.MayUse(ctx, name, image.Ref, r.Auths), nil
}

// awaitImage returns an image's status. While the image is missing, awaitImage checks again after each pending import.
func (m *imageManager) awaitImage(ctx context.Context, name string) (Image, bool, error) {
	image, found, err := m.imageStatus(ctx, name)
	if err != nil || found || m.waitForImport == nil {
		return image, found, err
	}
	wait, cancel := context.WithTimeout(ctx, importTimeout)
	defer cancel()
	for !found && err == nil && m.waitForImport(wait) {
		image, found, err = m.imageStatus(ctx, name)
	}
	return image, found, err
}

// pullAndRecordAccess stores a pull intent before the pull and the result after it. ctx outlives pullCtx, so a cancelled pull
// is recorded too. If the result cannot be determined, the pull intent remains.
func (m *imageManager) pullAndRecordAccess(ctx, pullCtx context.Context, shared *sharedPull) (Image, error) {
	key := shared.key
	before, _, err := m.imageStatus(pullCtx, key.image)
	if err != nil {
		return Image{}, wrapError(err, ReasonInspectImage, "look up image %q", key.image)
	}
	if err := m.access.Pulling(pullCtx, key.image, before.Ref); err != nil {
		return Image{}, imageError(pod.ClassOf(err), ReasonPull, "pull", key.image, err)
	}
	image, err := m.pull(pullCtx, shared, before.Ref != "")
	if err == nil {
		m.access.Pulled(ctx, key.image, image.Ref, key.auth)
		return image, nil
	}
	if now, _, failure := m.imageStatus(ctx, key.image); failure == nil {
		m.access.NotPulled(ctx, key.image, now.Ref)
	}
	return image, err
}

// pull waits for the concurrency and rate limits and pulls the image.
func (m *imageManager) pull(ctx context.Context, shared *sharedPull, isPresent bool) (Image, error) {
	key, queued := shared.key, time.Now()
	release, err := m.pulls.acquire(ctx, shared, isPresent)
	if err != nil {
		return Image{}, wrapError(err, ReasonPull, "pull image %q", key.image)
	}
	defer release()
	if m.pullStarted != nil {
		defer m.pullStarted(key.image, release)()
	}
	startedAt := time.Now()
	var pulled *runtimeapi.PullImageResponse
	err = m.wrapPull(ctx, key.image, func(ctx context.Context) (err error) {
		pulled, err = m.cri.PullImage(ctx, &runtimeapi.PullImageRequest{Image: &runtimeapi.ImageSpec{Image: key.image}, Auth: key.auth.toCRI()})
		return err
	})
	took := time.Since(startedAt)
	if err != nil {
		class, reason := registryFailure(err)
		if class == pod.ClassCancelled && ctx.Err() == nil {
			// The runtime cancelled the pull because it made no progress.
			class, reason = pod.ClassUnavailable, ReasonRegistry
		}
		err = explainPullError(class, reason, key.image, m.credentialsFile, trimRPCPrefix(err))
		return Image{}, imageError(class, reason, "pull", key.image, err)
	}
	image, found, err := m.imageStatus(ctx, pulled.GetImageRef())
	if err != nil {
		return Image{}, wrapError(err, ReasonInspectImage, "look up image %q after its pull", key.image)
	}
	if !found {
		return Image{}, pod.Errorf(pod.ClassNotFound, ReasonInspectImage, "cannot find image %q after its pull", key.image)
	}
	image.Took, image.Waited = took, startedAt.Sub(queued)
	if m.pulled != nil {
		m.pulled(took, image.SizeBytes)
	}
	return image, nil
}

func (m *imageManager) imageStatus(ctx context.Context, name string) (Image, bool, error) {
	response, err := m.cri.ImageStatus(ctx, &runtimeapi.ImageStatusRequest{Image: &runtimeapi.ImageSpec{Image: name}})
	if err != nil || response.GetImage() == nil {
		return Image{}, false, err
	}
	found := response.GetImage()
	out := Image{Ref: found.GetId(), SizeBytes: int64(min(found.GetSize(), 1<<62)), Username: found.GetUsername()}
	if uid := found.GetUid(); uid != nil {
		value := uid.GetValue()
		out.UserUID = &value
	}
	m.imageUsers.Add(out.Ref, convert.ImageUser{UID: out.UserUID, Name: out.Username})
	return out, true, nil
}

// imageUser returns an image's user. The result is cached, because references are immutable.
func (m *imageManager) imageUser(ctx context.Context, ref string) (convert.ImageUser, error) {
	cached, _ := m.imageUsers.Get(ref)
	if user, ok := cached.(convert.ImageUser); ok {
		return user, nil
	}
	image, found, err := m.imageStatus(ctx, ref)
	if err != nil {
		return convert.ImageUser{}, wrapError(err, ReasonInspectImage, "look up image %q", ref)
	}
	if !found {
		return convert.ImageUser{}, pod.Errorf(pod.ClassNotFound, ReasonCreateContainer, "cannot use image %q: it is not on this node", ref)
	}
	return convert.ImageUser{UID: image.UserUID, Name: image.Username}, nil
}

// imageWithTag validates an image name and adds ":latest" if it has no tag or digest. Short names are left for the
// runtime to resolve.
func imageWithTag(name string) (string, error) {
	named, err := reference.ParseNormalizedNamed(name)
	if err != nil {
		return "", fmt.Errorf("the name is not valid: %w", err)
	}
	if reference.IsNameOnly(named) {
		return name + ":latest", nil
	}
	return name, nil
}

func pullPolicy(policy corev1.PullPolicy, name string) corev1.PullPolicy {
	if policy != "" {
		return policy
	}
	if named, err := reference.ParseNormalizedNamed(name); err == nil {
		if tagged, ok := named.(reference.Tagged); ok && tagged.Tag() == "latest" {
			return corev1.PullAlways
		}
	}
	return corev1.PullIfNotPresent
}
