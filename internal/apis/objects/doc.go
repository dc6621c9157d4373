// Package objects defines the [Set] that a source delivers, and the [Holder] that indexes all sets by kind.
package objects
