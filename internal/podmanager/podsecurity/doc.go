// Package podsecurity decides which pods the policy of a node lets in: by their
// sysctls, and by the Pod Security Standards. It is pure: it takes a pod and a
// policy, and returns what is wrong. Whether the machine can do what a pod asks
// for is another question, which package runtime/convert answers.
package podsecurity
