// Package images looks after the images of the node: where they come from, which pods may
// use them, which are pulled before a pod needs them, and which are removed.
//
// Sources is what the runtime client asks while it pulls. Manager is built on that client, and
// does the rest.
package images
