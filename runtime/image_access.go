package runtime

import (
	"context"
)

// ImageAccess records which credentials pulled an image, and decides which pods may use it without pulling.
type ImageAccess interface {
	// MayUse reports whether a pod with these credentials may use the local image. If not, it must pull it.
	MayUse(ctx context.Context, image, ref string, own []Auth) bool
	// Pulling records the intent to pull, with the image's current reference. An error prevents the pull.
	Pulling(ctx context.Context, image, before string) error
	// Pulled records the credentials of a successful pull. They are zero for an anonymous one.
	Pulled(ctx context.Context, image, ref string, by Auth)
	// NotPulled records the image's reference after a failed pull. It is empty if the image is absent.
	NotPulled(ctx context.Context, image, ref string)
}

// openAccess lets every pod use every image.
type openAccess struct{}

func (openAccess) MayUse(context.Context, string, string, []Auth) bool { return true }
func (openAccess) Pulling(context.Context, string, string) error       { return nil }
func (openAccess) Pulled(context.Context, string, string, Auth)        {}
func (openAccess) NotPulled(context.Context, string, string)           {}
