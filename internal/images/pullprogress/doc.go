// Package pullprogress tells how far the pulls of images are: Course is the pure
// part, which says what is worth telling; Watcher looks at the pulls that run.
//
// CRI has no word for the progress of a pull, so the numbers come from whoever
// can look into the store of the runtime. Where nobody can, nothing is told.
package pullprogress
