package local_test

import (
	"bytes"
	"context"
	"os/exec"
	"testing"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/stretchr/testify/require"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/images/local"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
)

func runCtr(ctx context.Context, c *testenv.Containerd, args ...string) (string, error) {
	out, err := exec.CommandContext(ctx, c.Ctr(), append([]string{"--address", c.Address(), "-n", "k8s.io"}, args...)...).Output()
	return string(out), err
}

func (r *fixture) load(list map[string]v1.Image) {
	r.t.Helper()
	_, err := r.Import(r.t.Context(), bytes.NewReader(docker(r.t, list)), local.ImportOptions{})
	require.NoError(r.t, err)
}

func (r *fixture) awaitPinned(name string, want bool) {
	r.t.Helper()
	require.Equal(r.t, want, r.image(name).Pinned)
	if r.hasPins() {
		require.Eventually(r.t, func() bool { return r.criImage(name).GetPinned() == want }, testTimeout, pollInterval)
	}
}

func (r *fixture) awaitGone(name string) {
	r.t.Helper()
	require.Eventually(r.t, func() bool { return r.criImage(name) == nil }, testTimeout, pollInterval)
}

const pollInterval = 1e7 // 10 ms

// TestRealPins checks that pins belong to names, appear in CRI where supported, and do not block pulls.
func TestRealPins(t *testing.T) {
	needs.Isolation(t)
	forEachContainerd(t, func(t *testing.T, r *fixture) {
		t.Helper()
		same := build(t, "one")
		r.load(map[string]v1.Image{"site.local/a:1": same, "site.local/b:1": same, "short:1": build(t, "two")})
		r.awaitPinned("site.local/a:1", false)
		changed, err := r.Pin(t.Context(), "site.local/a:1")
		require.NoError(t, err)
		require.Equal(t, []string{"site.local/a:1"}, changed.Names)
		r.awaitPinned("site.local/a:1", true)
		changed, err = r.Pin(t.Context(), "short:1")
		require.NoError(t, err)
		require.Equal(t, []string{"docker.io/library/short:1"}, changed.Names)
		changed, err = r.Unpin(t.Context(), "site.local/b:1")
		require.NoError(t, err)
		require.Equal(t, []string{"site.local/a:1"}, changed.Names, "any name of the image removes the pin")
		r.awaitPinned("site.local/a:1", false)
		id := r.image("site.local/a:1").ID
		changed, err = r.Pin(t.Context(), id[len("sha256:"):len("sha256:")+12])
		require.NoError(t, err)
		require.ElementsMatch(t, []string{"site.local/a:1", "site.local/b:1"}, changed.Names)
		changed, err = r.Unpin(t.Context(), id)
		require.NoError(t, err)
		require.Len(t, changed.Names, 2)
		changed, err = r.Unpin(t.Context(), id)
		require.NoError(t, err)
		require.Empty(t, changed.Names, "nothing was pinned")
	})
}

// TestRealRemove checks that an image is removed with its last name, and that a pinned or used one requires force.
func TestRealRemove(t *testing.T) {
	needs.Isolation(t)
	forEachContainerd(t, func(t *testing.T, r *fixture) {
		t.Helper()
		ctx := t.Context()
		same := build(t, "one")
		r.load(map[string]v1.Image{"site.local/a:1": same, "site.local/b:1": same, "site.local/used:1": build(t, "two"), "site.local/pinned:1": build(t, "three")})
		_, err := r.Remove(ctx, "site.local/c:1", false)
		require.ErrorContains(t, err, `cannot find image "site.local/c:1" on this machine; did you mean site.local/a:1 or site.local/b:1?`)
		require.ErrorAs(t, err, new(*local.NotFoundError))

		changed, err := r.Remove(ctx, "site.local/a:1", false)
		require.NoError(t, err)
		require.Equal(t, []string{"site.local/a:1", "site.local/a@" + changed.Image.Digest}, changed.Names)
		r.awaitGone("site.local/a:1")
		require.NoError(t, r.checkUsable("site.local/b:1"))
		changed, err = r.Remove(ctx, "site.local/b:1", false)
		require.NoError(t, err)
		r.awaitGone("site.local/b:1")
		r.awaitGone(changed.Image.ID)
		require.NotContains(t, ctr(t, r.containerd, "images", "ls", "-q"), changed.Image.ID)
		require.NotContains(t, ctr(t, r.containerd, "content", "ls", "-q"), changed.Image.Digest, "its content is removed too")

		_, err = r.Pin(ctx, "site.local/pinned:1")
		require.NoError(t, err)
		_, err = r.Remove(ctx, "site.local/pinned:1", false)
		require.ErrorContains(t, err, "it is pinned; unpin it first (nodelet images unpin site.local/pinned:1), or use --force")
		changed, err = r.Remove(ctx, r.image("site.local/pinned:1").ID, true)
		require.NoError(t, err)
		r.awaitGone(changed.Image.ID)

		r.run("web", "site.local/used:1")
		_, err = r.Remove(ctx, "site.local/used:1", false)
		require.ErrorContains(t, err, `cannot remove image "site.local/used:1": it is used by shop/web; delete the pod first, or use --force`)
		_, err = r.Remove(ctx, testenv.PauseImage, false)
		require.ErrorContains(t, err, "it is used by shop/web")
		_, err = r.Remove(ctx, "site.local/used:1", true)
		require.NoError(t, err)
		r.awaitGone("site.local/used:1")
	})
}

// TestRealRemovePulled checks that the tag, digest and ID records of a pull are all removed.
func TestRealRemovePulled(t *testing.T) {
	needs.Isolation(t)
	forEachContainerd(t, func(t *testing.T, r *fixture) {
		t.Helper()
		registry, err := testenv.NewRegistry(t.Context())
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, registry.Close()) })
		full, err := registry.Push(t.Context(), "shop/web:1", build(t, "p1"))
		require.NoError(t, err)
		_, err = r.cri.PullImage(t.Context(), &runtimeapi.PullImageRequest{Image: &runtimeapi.ImageSpec{Image: full}})
		require.NoError(t, err)
		image := r.image(full)
		require.Len(t, image.RepoDigests, 1)
		_, err = r.Pin(t.Context(), image.RepoDigests[0])
		require.NoError(t, err)
		changed, err := r.Remove(t.Context(), full, true)
		require.NoError(t, err)
		require.ElementsMatch(t, []string{full, image.RepoDigests[0]}, changed.Names)
		r.awaitGone(full)
		r.awaitGone(image.ID)
	})
}

func TestRealHasImportedSuccessor(t *testing.T) {
	needs.Isolation(t)
	forEachContainerd(t, func(t *testing.T, r *fixture) {
		t.Helper()
		const tag = "site.local/a:1"
		r.load(map[string]v1.Image{tag: build(t, "one")})
		first, err := r.NameByDigest(t.Context(), tag)
		require.NoError(t, err)
		check := func(name string, want bool) {
			for _, running := range []string{first.ID, "site.local/a@" + first.Digest} {
				got, err := r.HasImportedSuccessor(t.Context(), name, running)
				require.NoError(t, err)
				require.Equal(t, want, got, "%s after %s", name, running)
			}
		}
		check(tag, false)
		check("site.local/missing:1", false)
		r.load(map[string]v1.Image{tag: build(t, "two")})
		check(tag, true)
	})
}
