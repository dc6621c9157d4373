package runtime

import (
	"context"
)

// ImageAccess records which credentials pulled an image, and decides which pods may use it without pulling.
type ImageAccess interface {
	// MayUse reports whether a pod with these credentials may use the local image. If not, the pod must pull the image.
	MayUse(ctx context.Context, image, ref string, podAuths []Auth) bool
	// Pulling records the intent to pull, with the image's current reference. An error prevents the pull.
	Pulling(ctx context.Context, image, currentRef string) error
	// Pulled records the credentials of a successful pull. auth is zero for an anonymous pull.
	Pulled(ctx context.Context, image, ref string, auth Auth)
	// NotPulled records the image's reference after a failed pull. ref is empty if the image is absent.
	NotPulled(ctx context.Context, image, ref string)
}

// unrestrictedAccess lets every pod use every image.
type unrestrictedAccess struct{}

func (unrestrictedAccess) MayUse(context.Context, string, string, []Auth) bool { return true }
func (unrestrictedAccess) Pulling(context.Context, string, string) error       { return nil }
func (unrestrictedAccess) Pulled(context.Context, string, string, Auth)        {}
func (unrestrictedAccess) NotPulled(context.Context, string, string)           {}
