// Package prereq describes the images and host paths that a pod needs in order to start. The agent checks them before it updates the pod.
package prereq
