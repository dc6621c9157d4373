// Package prepull keeps a list of images on the machine before any pod needs
// them: one pull at a time, after those of the pods, with a back-off for each
// image.
package prepull
