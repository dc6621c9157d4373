// Package setup makes a machine ready for pods: it carries out the changes that the
// checks of package preflight propose, and takes them back.
//
// A Plan says what would be done, and nothing happens before it is applied. What a file
// held before is noted before the file changes, so a setup that was interrupted can be
// taken back too. A file that somebody else has changed since is theirs: it is not
// taken back.
package setup
