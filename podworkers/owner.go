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

// ownerKey holds the owner of the pods in the default state file.
const ownerKey = "owner"

// ownedRuntime is the part of [runtime.Client] that separates the pods of different programs.
type ownedRuntime interface {
	SetDefaultOwner(name string) (string, error)
	Adopt(p *corev1.Pod) (release func())
}

// ownership records when the client learned which pods are the program's. The PLEG may have run before that: a status
// that it took earlier can show the agent's pods, and lack containers of the program's. The zero value trusts every status.
type ownership struct {
	client ownedRuntime
	since  time.Time
}

// claimOwner gives the client an owner, unless it has one: that of the stored pods, or else one derived from RootDir. The
// derived name is not random, so that a program that has lost its state file still finds its pods.
func (w *Workers) claimOwner(hasStoredPods bool) error {
	c, file := w.config(), w.defaults.store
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
	case len(stored) > 0 && owner != name: // they would be invisible, and start a second time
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

// adopt includes the sandboxes and containers that a pod got before its program had an owner.
func (o ownership) adopt(p *corev1.Pod) (since time.Time, release func()) {
	if o.client == nil {
		return time.Time{}, func() {}
	}
	release = o.client.Adopt(p)
	return time.Now(), release
}
