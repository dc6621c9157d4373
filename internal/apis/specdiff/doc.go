// Package specdiff classifies a change of a pod: metadata only, an in-place image update, a resize or a replacement. It is pure.
package specdiff
