// Package setup prepares a host for pods by applying the changes that package preflight proposes, and can undo them.
//
// Computing a Plan changes nothing. A file's previous content is written to a journal before the file is modified, so
// an interrupted setup can be undone too. Undo skips files that were modified after the setup.
package setup
