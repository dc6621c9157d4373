// Package credentials finds registry credentials for an image in docker config files and through kubelet credential
// provider plugins. It uses the kubelet's matching code, so the same files work with both.
//
// Files are checked for changes on each lookup. An invalid entry is reported once per file version and does not affect
// the others. Secrets never appear in errors, warnings or formatted values.
package credentials
