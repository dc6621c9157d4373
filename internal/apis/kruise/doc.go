// Package kruise defines, defaults and validates the SidecarSet of OpenKruise. It is pure.
package kruise
