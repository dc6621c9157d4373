// Package status computes the API status of a pod, like the kubelet's generateAPIPodStatus. It is pure, and has the
// same inputs as package plan: the desired pod, its runtime status and the record.
package status
