// Package objects defines the [Set] that a source delivers, the [Cache] that indexes all sets by kind, and the list
// of what is still [Needed].
package objects
