// Package local imports, lists, pins and removes images through containerd's own API, because CRI can neither import
// nor pin.
//
// An archive is verified and unpacked under a lease before its images are named. A damaged archive therefore changes
// nothing, and a named image is always usable.
//
// A pin is the label that containerd 1.7 and later report through CRI. Older versions store it too. [Directory] keeps
// the archives of a directory imported.
package local
