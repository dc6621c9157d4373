// Package sidecarset decides about sidecars that are a desired state of the node, as
// the SidecarSets of OpenKruise (apps.kruise.io) describe them: which pods a set
// matches, which of them are to be updated next, and what a version of a set is.
// Names and formats are OpenKruise's.
//
// Everything here is pure: values in, values out. What the API server's defaulting and
// validation do to the core parts of a set is the business of package apis.
package sidecarset
