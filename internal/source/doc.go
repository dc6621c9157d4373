// Package source delivers the desired state from files and HTTP.
//
// A source sends its whole set, and only when it changes. Unchanged objects keep their pointers, so receivers find
// the changes with objects.Diff. A file that cannot be read or accepted is reported as a problem. None of its content
// is applied, and it keeps all of its last good objects (INV-25). The same holds for an edit that breaks a reference.
// A source that was never read sends nothing, which is not the same as an empty set.
//
//   - checkpoint keeps the delivered objects in memory and in the state file.
//   - git delivers the commits of a repository into the manifest directory.
//   - manifests edits the manifest directory for apply and delete.
package source
