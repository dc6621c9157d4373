// Package specdiff classifies a change of a pod: metadata only, an image swap, a resize or a replacement. It is pure.
package specdiff
