package podworkers

import (
	"crypto/sha256"
	"fmt"
	"path/filepath"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/pod"
)

// ownerKey is the key under which the default state file stores the owner of its pods.
const ownerKey = "owner"

// ownedRuntime is the part of [runtime.Client] that separates the pods of different programs.
type ownedRuntime interface {
	SetDefaultOwner(name string) (string, error)
	Adopt(p *corev1.Pod) (release func())
}

// ownership records when the client got its owner. A status that the PLEG read before that time is unreliable: it can
// include the nodelet agent's pods, and omit this program's containers. The zero value accepts every status.
type ownership struct {
	client ownedRuntime
	since  time.Time
}

// claimOwner sets the client's owner, unless the client already has an owner. If the state file has pods, claimOwner uses
// the owner that is stored with them. Otherwise it derives the owner from RootDir, so that a program that has lost its state
// file gets the same owner again and still finds its pods.
func (w *Workers) claimOwner(hasStoredPods bool) error {
	c, file := w.config, w.defaults.store
	client, ok := c.Runtime.(ownedRuntime)
	if !ok {
		return nil
	}
	var stored []byte
	if hasStoredPods {
		var err error
		if stored, err = file.Meta(ownerKey); err != nil {
			return err
		}
	}
	name := string(stored)
	if name == "" {
		sum := sha256.Sum256([]byte(filepath.Clean(c.RootDir)))
		name = fmt.Sprintf("dir-%x", sum[:8])
	}
	owner, err := client.SetDefaultOwner(name)
	switch {
	case err != nil:
		return err
	case len(stored) > 0 && owner != name: // the client would not see the stored pods, and they would start a second time
		return fmt.Errorf("the pods in %s have the owner %q, and the client has %q; set Options.Owner to the first until they are deleted",
			c.RootDir, name, owner)
	case owner == pod.AgentOwner:
		return nil
	case c.RootDir == "" && owner == name:
		klog.InfoS("Warning: neither Config.RootDir nor Options.Owner is set, so all such programs on this runtime share their pods")
	case file != nil && len(stored) == 0:
		if err := file.Async().PutMeta(ownerKey, []byte(owner)); err != nil { // a full disk must not keep pods from resuming
			klog.ErrorS(err, "Cannot store the owner of the pods")
		}
	}
	w.ownership = ownership{client: client, since: time.Now()}
	return nil
}

// adopt makes the client also report the pod's sandboxes and containers that were created without an owner; see [runtime.Client.Adopt].
// It returns the time from which the pod's statuses are complete.
func (o ownership) adopt(p *corev1.Pod) (since time.Time, release func()) {
	if o.client == nil {
		return time.Time{}, func() {}
	}
	release = o.client.Adopt(p)
	return time.Now(), release
}
