// Package objects holds the ConfigMaps, Secrets, claims and PriorityClasses that pods
// refer to, as the sources last delivered them.
package objects
