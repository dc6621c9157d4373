// Package volumecheck answers the agent's questions about the volumes of a pod, and changes nothing: whether a new pod could set them
// up, and whether a container has changed their data.
package volumecheck
