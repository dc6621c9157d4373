package claimstore

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"nodelet.dev/nodelet/internal/apis/claims"
	"nodelet.dev/nodelet/internal/apis/pv"
)

func TestEmptyClaimBindsToVolumeOnlyWhenUnused(t *testing.T) {
	s := newClaimStore(t.TempDir())
	bindClaims(s, dataClaim())
	s.Bind(dataClaim(localAt("/disk")), &corev1.Node{}, func(types.NamespacedName) bool { return true })
	c, _ := s.Get(dataKey)
	require.Equal(t, s.Dir(dataKey), c.Path, "a worker may be creating the directory")
	require.NoError(t, os.MkdirAll(c.Path, 0o700))
	require.Equal(t, "/disk", bindClaims(s, dataClaim(localAt("/disk"))).Path)
}

func TestCorruptBindingsFileLeavesClaimPending(t *testing.T) {
	root := t.TempDir()
	file := filepath.Join(root, bindingsFile)
	bindClaims(newClaimStore(root), dataClaim(localAt("/disk")))
	good, err := os.ReadFile(file)
	require.NoError(t, err)
	require.JSONEq(t, `{"n/data": {"name": "disk", "path": "/disk", "type": "Local"}}`, string(good), "later releases read this format")

	require.NoError(t, os.Truncate(file, 10))
	s := newClaimStore(root)
	require.Contains(t, bindClaims(s, dataClaim()).Pending, "cannot read "+file)
	require.Len(t, s.Unresolved(), 1)
	require.NoError(t, os.WriteFile(file, good, 0o600))
	require.Equal(t, "/disk", bindClaims(s, dataClaim()).Path)

	require.NoError(t, os.Remove(file))
	bindClaims(s, dataClaim())
	require.Equal(t, "/disk", bindClaims(newClaimStore(root), dataClaim()).Path, "a running agent rewrites the file")
}

func TestUnrecordedBindingIsNotUsed(t *testing.T) {
	root := filepath.Join(t.TempDir(), "claims")
	require.NoError(t, os.Symlink("unmounted/claims", root))
	require.Contains(t, bindClaims(newClaimStore(root), dataClaim(localAt("/disk"))).Pending, "cannot write")
}

func TestDeleteKeepsOtherClaimsData(t *testing.T) {
	s := newClaimStore(t.TempDir())
	old, link := types.NamespacedName{Namespace: "n", Name: "old"}, types.NamespacedName{Namespace: "n", Name: "link"}
	inside := filepath.Join(s.Dir(old), "db")
	require.NoError(t, os.MkdirAll(inside, 0o700))
	require.NoError(t, os.Symlink(t.TempDir(), s.Dir(link)))
	onVolume := bindClaims(s, dataClaim(localAt(inside)))

	require.ErrorContains(t, s.CheckDelete(pv.Claim{Key: old}), "holds the data of claim n/data")
	require.ErrorContains(t, s.Delete(pv.Claim{Key: link}), "is a symbolic link")
	for _, key := range []types.NamespacedName{{Namespace: "n"}, {Namespace: "n", Name: "old/db"}, {Namespace: ".", Name: "n"}, {Namespace: "n", Name: ".."}} {
		_, found := s.Get(key)
		require.False(t, found, key)
	}
	require.NoError(t, s.Delete(onVolume))
	require.NoError(t, s.Sweep(t.Context()))
	require.DirExists(t, inside)
	_, found := newClaimStore(s.root).Get(dataKey)
	require.False(t, found)
}

func TestClaimsWaitOnlyForTheirOwnPath(t *testing.T) {
	root := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		s, answer := newClaimStore(root), make(chan struct{})
		defer close(answer)
		hang := func(path string) { s.prober.Calls.Start(path, func() error { <-answer; return nil }) }
		var declared claims.Manifests
		bind := func(name string) pv.Claim {
			declared.Claims = append(declared.Claims, &corev1.PersistentVolumeClaim{Namespace: "n", Name: name})
			s.Bind(declared, &corev1.Node{}, func(types.NamespacedName) bool { return false })
			c, _ := s.Get(types.NamespacedName{Namespace: "n", Name: name})
			return c
		}
		hang(filepath.Join(root, "n", "hung"))
		bind("hung")
		require.Empty(t, bind("other").Pending)

		hang(root)
		require.Contains(t, bind("late").Pending, root+" has not answered")
		require.Len(t, s.Unresolved(), 1)
		_, err := s.Size(t.Context(), pv.Claim{Path: root})
		require.ErrorContains(t, err, "host path "+root+" has not answered")
	})
}
