// Package objects defines the [Set] that a source delivers, the [Cache] that indexes all sets by kind, and [InUse],
// which lists the images and objects that are still in use.
package objects
