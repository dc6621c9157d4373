package agent

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/agent/executor"
	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/cluster/certificates"
	"nodelet.dev/nodelet/internal/cluster/registration"
	"nodelet.dev/nodelet/internal/source/checkpoint"
	"nodelet.dev/nodelet/internal/store"
)

// clusterIdentityKey is the store key for the identity of the cluster that the stored pods belong to.
const clusterIdentityKey = "clusterCA"

func storedCluster(db *store.Store) certificates.Identity {
	return strings.Fields(executor.LoadMeta(db, clusterIdentityKey))
}

// storeCluster records an identity, unless it is unknown or unchanged.
func storeCluster(db *store.Store, id certificates.Identity) {
	if len(id) == 0 || slices.Equal(id, storedCluster(db)) {
		return
	}
	if err := db.PutMeta(clusterIdentityKey, []byte(strings.Join(id, " "))); err != nil {
		klog.ErrorS(err, "Cannot store the cluster's identity")
	}
}

// discardClusterState deletes a previous cluster's state, and cached Secrets if caching is off. It runs before any
// state is loaded.
func discardClusterState(db *store.Store, c *config.Configuration, node string) error {
	if config.IsOff(c.CacheClusterSecrets) {
		// Every start repeats this, which completes an interrupted attempt. A damaged file cannot be redacted. It goes first, so that
		// Compact has its space and syncs its removal.
		if err := errors.Join(db.RemoveCorruptFiles(), checkpoint.RedactSecrets(db), db.Compact()); err != nil {
			// The agent must start, for example to free a full disk.
			klog.ErrorS(err, "Cannot erase previously cached Secrets from the state file; remove the cause, and restart nodelet")
		}
	}
	if !c.JoinsCluster() {
		return nil
	}
	return discardPreviousCluster(db, c, node)
}

// describeSalvage returns the message for a damaged state file, which discardClusterState may have deleted.
func describeSalvage(s *store.Salvage) string {
	fate := fmt.Sprintf("the file is kept as %s for %d days", s.MovedTo, store.DamagedDays)
	if _, err := os.Stat(s.MovedTo); errors.Is(err, fs.ErrNotExist) {
		fate = "the file was deleted because it may have held Secrets of the cluster"
	}
	return fmt.Sprintf("%v; %s, and running pods are adopted without their history", s.Cause, fate)
}

// discardPreviousCluster deletes the pods, Secrets and keys of the stored cluster if the node now belongs to another one.
// A missing kubeconfig deletes nothing: its disk may be mounted late.
func discardPreviousCluster(db *store.Store, c *config.Configuration, node string) error {
	creds := credentials(c, node)
	current := creds.Cluster()
	if !current.Differs(storedCluster(db)) {
		return nil
	}
	klog.InfoS("The kubeconfig has a different CA; discarding the state of the previous cluster", "kubeconfig", c.Kubeconfig)
	err := os.Remove(filepath.Join(c.RootDirectory, registration.VersionFile))
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	if err := errors.Join(err, creds.RemoveIssued(), checkpoint.ForgetCluster(db), db.Compact()); err != nil {
		return fmt.Errorf("cannot discard the state of the previous cluster: %w", err)
	}
	storeCluster(db, current) // last, so that the next start repeats an interrupted attempt
	return nil
}
