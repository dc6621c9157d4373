package local_test

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/klauspost/compress/zstd"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"nodelet.dev/nodelet/internal/images/local"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/test/needs"
	"nodelet.dev/nodelet/internal/test/testenv"
	"nodelet.dev/nodelet/runtime"
	"nodelet.dev/nodelet/runtime/convert"
)

const testTimeout = time.Minute

func forEachContainerd(t *testing.T, test func(t *testing.T, r *fixture)) {
	t.Helper()
	for _, f := range testenv.Flavors(t) {
		t.Run(string(f), func(t *testing.T) { test(t, newFixture(t, f)) })
	}
}

// fixture is a private containerd with an image client and a CRI client.
type fixture struct {
	*local.Client
	t          *testing.T
	containerd *testenv.Containerd
	cri        runtimeapi.ImageServiceClient
	runtime    *runtime.Client
}

func newFixture(t *testing.T, flavor testenv.Flavor) *fixture {
	t.Helper()
	r := &fixture{t: t, containerd: testenv.ForTest(t, flavor)}
	var err error
	r.Client, err = local.Connect(t.Context(), r.containerd.Endpoint())
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, r.Close()) })
	conn, err := r.containerd.Dial()
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, conn.Close()) })
	r.cri = runtimeapi.NewImageServiceClient(conn)
	r.runtime = runtime.New(runtime.Options{
		RuntimeEndpoint: r.containerd.Address(), Node: convert.Node{PodLogsDir: t.TempDir(), Name: "node-1", HostIPs: []string{"192.0.2.1"}, MinOOMScoreAdj: 1000},
	})
	ctx, cancel := context.WithCancel(context.Background())
	errCh := make(chan error, 1)
	go func() { errCh <- r.runtime.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		require.NoError(t, <-errCh)
	})
	require.NoError(t, r.runtime.Connect(t.Context()))
	return r
}

// criImage returns CRI's status of an image, or nil.
func (r *fixture) criImage(name string) *runtimeapi.Image {
	r.t.Helper()
	s, err := r.cri.ImageStatus(r.t.Context(), &runtimeapi.ImageStatusRequest{Image: &runtimeapi.ImageSpec{Image: name}})
	require.NoError(r.t, err)
	return s.GetImage()
}

// hasPins reports whether CRI shows pins: 1.6 does not.
func (r *fixture) hasPins() bool { return r.containerd.Flavor() == testenv.V2 }

func (r *fixture) image(name string) local.Image {
	r.t.Helper()
	list, err := r.List(r.t.Context())
	require.NoError(r.t, err)
	for i := range list {
		if slices.Contains(list[i].Names, name) {
			return list[i]
		}
	}
	require.FailNow(r.t, "no image "+name)
	return local.Image{}
}

// checkUsable looks an image up as a container with pull policy Never does.
func (r *fixture) checkUsable(name string) error {
	c := corev1.Container{Name: "main", Image: name, ImagePullPolicy: corev1.PullNever}
	p := &corev1.Pod{Name: "p", Namespace: "default", Spec: corev1.PodSpec{Containers: []corev1.Container{c}}}
	_, err := r.runtime.PullImage(r.t.Context(), runtime.ImageRequest{Pod: p, Container: &c})
	return err
}

// run starts a pod of an image.
func (r *fixture) run(podName, image string) *corev1.Pod {
	r.t.Helper()
	ctx := r.t.Context()
	p := &corev1.Pod{
		Name: podName, Namespace: "shop", UID: "uid-1",
		Spec: corev1.PodSpec{DNSPolicy: corev1.DNSDefault, Containers: []corev1.Container{{
			Name: "main", Image: image, ImagePullPolicy: corev1.PullNever, Command: []string{"sleep", "1000"},
		}}},
	}
	found, err := r.runtime.PullImage(ctx, runtime.ImageRequest{Pod: p, Container: &p.Spec.Containers[0]})
	require.NoError(r.t, err)
	_, err = r.runtime.CreateSandbox(ctx, runtime.SandboxRequest{Pod: p, SpecHash: pod.SpecHash(p)})
	require.NoError(r.t, err)
	o, err := r.runtime.Inspect(ctx, p.UID)
	require.NoError(r.t, err)
	id, err := r.runtime.CreateContainer(ctx, runtime.ContainerRequest{Pod: p, Name: "main", Sandbox: o.Sandboxes[0], ImageRef: found.Ref})
	require.NoError(r.t, err)
	require.NoError(r.t, r.runtime.StartContainer(ctx, id))
	return p
}

func build(t *testing.T, version string) v1.Image {
	t.Helper()
	i, err := testenv.Busybox(t.Context(), version)
	require.NoError(t, err)
	return i
}

// docker returns an archive in the format of docker save.
func docker(t *testing.T, list map[string]v1.Image) []byte {
	t.Helper()
	tagged := map[name.Reference]v1.Image{}
	for ref, i := range list {
		tag, err := name.NewTag(ref)
		require.NoError(t, err)
		tagged[tag] = i
	}
	var out bytes.Buffer
	require.NoError(t, tarball.MultiRefWrite(tagged, &out))
	return out.Bytes()
}

// oci writes an OCI layout whose index has these annotations for the image.
func oci(t *testing.T, i v1.Image, annotations map[string]string) []byte {
	t.Helper()
	dir := t.TempDir()
	p, err := layout.Write(dir, empty.Index)
	require.NoError(t, err)
	require.NoError(t, p.AppendImage(i, layout.WithAnnotations(annotations)))
	return pack(t, dir)
}

func pack(t *testing.T, dir string) []byte {
	t.Helper()
	var out bytes.Buffer
	w := tar.NewWriter(&out)
	require.NoError(t, w.AddFS(os.DirFS(dir)))
	require.NoError(t, w.Close())
	return out.Bytes()
}

func gzipped(t *testing.T, text []byte) []byte {
	t.Helper()
	var out bytes.Buffer
	w := gzip.NewWriter(&out)
	_, err := w.Write(text)
	require.NoError(t, err)
	require.NoError(t, w.Close())
	return out.Bytes()
}

func zstded(t *testing.T, text []byte) []byte {
	t.Helper()
	var out bytes.Buffer
	w, err := zstd.NewWriter(&out)
	require.NoError(t, err)
	_, err = w.Write(text)
	require.NoError(t, err)
	require.NoError(t, w.Close())
	return out.Bytes()
}

const refName = "org.opencontainers.image.ref.name"

// TestRealImport covers all archive formats and the resulting names.
func TestRealImport(t *testing.T) {
	needs.Isolation(t)
	forEachContainerd(t, func(t *testing.T, r *fixture) {
		t.Helper()
		for _, test := range []struct {
			name    string
			archive []byte
			options local.ImportOptions
			want    []string
		}{
			{"docker", docker(t, map[string]v1.Image{"site.local/docker:1": build(t, "d1"), "site.local/docker:2": build(t, "d2")}), local.ImportOptions{}, []string{"site.local/docker:1", "site.local/docker:2"}},
			{"docker short name", docker(t, map[string]v1.Image{"short:1": build(t, "s1")}), local.ImportOptions{}, []string{"docker.io/library/short:1"}},
			{"docker gzip", gzipped(t, docker(t, map[string]v1.Image{"site.local/gz:1": build(t, "g1")})), local.ImportOptions{}, []string{"site.local/gz:1"}},
			{"oci", oci(t, build(t, "o1"), map[string]string{refName: "site.local/oci:1"}), local.ImportOptions{}, []string{"site.local/oci:1"}},
			{"oci zstd", zstded(t, oci(t, build(t, "o2"), map[string]string{refName: "site.local/zst:1"})), local.ImportOptions{}, []string{"site.local/zst:1"}},
			{"oci with containerd's name annotation", oci(t, build(t, "o3"), map[string]string{refName: "1", "io.containerd.image.name": "site.local/ctr:1"}), local.ImportOptions{}, []string{"site.local/ctr:1"}},
			{"oci with a tag", oci(t, build(t, "o4"), map[string]string{refName: "7"}), local.ImportOptions{Name: "site.local/tag"}, []string{"site.local/tag:7"}},
			{"oci without a name", oci(t, build(t, "o5"), nil), local.ImportOptions{Name: "site.local/given:3"}, []string{"site.local/given:3"}},
		} {
			imported, err := r.Import(t.Context(), bytes.NewReader(test.archive), test.options)
			require.NoError(t, err, test.name)
			var names []string
			for _, i := range imported {
				names = append(names, i.Name)
				require.Positive(t, i.SizeBytes)
				require.Contains(t, i.Digest, "sha256:")
				require.False(t, i.Pinned)
			}
			slices.Sort(names)
			require.Equal(t, test.want, names, test.name)
			for _, n := range names {
				require.NoError(t, r.checkUsable(n), "CRI lists the image when Import returns")
				require.Equal(t, r.criImage(n).GetId(), r.image(n).ID)
				require.EqualValues(t, r.criImage(n).GetSize(), r.image(n).SizeBytes)
			}
		}
		r.run("web", "site.local/docker:2")
		require.Equal(t, []local.User{{Namespace: "shop", Pod: "web", Container: "main"}}, r.image("site.local/docker:2").UsedBy)
		require.Empty(t, r.image("site.local/docker:1").UsedBy)
		require.Equal(t, []local.User{{Namespace: "shop", Pod: "web"}}, r.image(testenv.PauseImage).UsedBy, "the sandbox uses the pause image")
		// containerd 2 keeps a lease for each sandbox.
		require.LessOrEqual(t, len(strings.Fields(ctr(t, r.containerd, "leases", "ls", "-q"))), 1, "leases are released")
	})
}

// TestRealImportKeepsPin checks that a second import replaces the content and keeps the pin.
func TestRealImportKeepsPin(t *testing.T) {
	needs.Isolation(t)
	forEachContainerd(t, func(t *testing.T, r *fixture) {
		t.Helper()
		first := docker(t, map[string]v1.Image{"site.local/app:1": build(t, "one")})
		imported, err := r.Import(t.Context(), bytes.NewReader(first), local.ImportOptions{Pin: true})
		require.NoError(t, err)
		require.True(t, imported[0].Pinned)
		if r.hasPins() {
			require.True(t, r.criImage("site.local/app:1").GetPinned())
		}
		second := docker(t, map[string]v1.Image{"site.local/app:1": build(t, "two")})
		imported2, err := r.Import(t.Context(), bytes.NewReader(second), local.ImportOptions{})
		require.NoError(t, err)
		require.True(t, imported2[0].Pinned)
		require.NotEqual(t, imported[0].Digest, imported2[0].Digest)
		require.True(t, r.image("site.local/app:1").Pinned)
	})
}

// TestRealImportFaults checks that each invalid archive gets a specific error and changes nothing.
func TestRealImportFaults(t *testing.T) {
	needs.Isolation(t)
	forEachContainerd(t, func(t *testing.T, r *fixture) {
		t.Helper()
		good := docker(t, map[string]v1.Image{"site.local/app:1": build(t, "one")})
		_, err := r.Import(t.Context(), bytes.NewReader(good), local.ImportOptions{})
		require.NoError(t, err)
		before, err := r.List(t.Context())
		require.NoError(t, err)

		next := build(t, "two")
		validArchive := docker(t, map[string]v1.Image{"site.local/app:1": next})
		// Each needs a unique layer, or blobs left by an earlier import would complete it.
		versions := 0
		layoutOf := func(change func(dir, blob string)) []byte {
			versions++
			image := build(t, fmt.Sprint("layout", versions))
			layers, err := image.Layers()
			require.NoError(t, err)
			digest, err := layers[1].Digest()
			require.NoError(t, err)
			dir := t.TempDir()
			p, err := layout.Write(dir, empty.Index)
			require.NoError(t, err)
			require.NoError(t, p.AppendImage(image, layout.WithAnnotations(map[string]string{refName: "site.local/app:1"})))
			change(dir, filepath.Join(dir, "blobs", "sha256", digest.Hex))
			return pack(t, dir)
		}
		otherPlatform := next
		config, err := otherPlatform.ConfigFile()
		require.NoError(t, err)
		config = config.DeepCopy()
		config.Architecture = "s390x"
		otherPlatform, err = mutate.ConfigFile(otherPlatform, config)
		require.NoError(t, err)
		packed := gzipped(t, validArchive)

		for _, test := range []struct {
			name    string
			archive []byte
			want    string
		}{
			{"empty", nil, "this is not an image archive"},
			{"text", []byte("hello\n"), "cannot import: "},
			{"not a tar file", bytes.Repeat([]byte("hello world\n"), 1000), "this is not an image archive"},
			{"tar without an image", pack(t, textDir(t)), "this is not an image archive"},
			{"truncated", validArchive[:len(validArchive)/2], "the archive is truncated"},
			{"truncated gzip", packed[:len(packed)/2], "the archive is truncated"},
			{"corrupt gzip", corrupted(packed), "the archive is"},
			{"blob changed", layoutOf(func(_, blob string) { require.NoError(t, os.WriteFile(blob, []byte("other"), 0o600)) }), "the archive is damaged or incomplete"},
			{"blob missing", layoutOf(func(_, blob string) { require.NoError(t, os.Remove(blob)) }), "the archive is damaged or incomplete"},
			{"invalid index JSON", layoutOf(func(dir, _ string) {
				require.NoError(t, os.WriteFile(filepath.Join(dir, "index.json"), []byte("{"), 0o600))
			}), "index.json is not valid"},
			{"no index", layoutOf(func(dir, _ string) { require.NoError(t, os.Remove(filepath.Join(dir, "index.json"))) }), "the archive is not valid"},
			{"docker layer changed", replaceLayer(t, build(t, "swapped"), build(t, "three")), "the archive is damaged"},
			{"no name", oci(t, next, nil), "of the archive has no name; name it with --name REPOSITORY:TAG"},
			{"tag only", oci(t, next, map[string]string{refName: "7"}), `has a tag, "7", and no repository`},
			{"wrong platform", docker(t, map[string]v1.Image{"site.local/app:1": otherPlatform}), "the archive has only images for linux/s390x"},
			{"attestation only", oci(t, next, map[string]string{"vnd.docker.reference.type": "attestation-manifest"}), "there is no image in the archive"},
		} {
			imported, err := r.Import(t.Context(), bytes.NewReader(test.archive), local.ImportOptions{})
			require.ErrorContains(t, err, test.want, test.name)
			var bad *local.ArchiveError
			require.ErrorAs(t, err, &bad, test.name)
			require.Empty(t, imported, test.name)
		}
		after, err := r.List(t.Context())
		require.NoError(t, err)
		require.Equal(t, before, after, "a damaged archive changes nothing")
		require.Empty(t, ctr(t, r.containerd, "leases", "ls", "-q"))

		_, err = r.Import(t.Context(), io.MultiReader(bytes.NewReader(validArchive[:1000]), failingReader{}), local.ImportOptions{})
		require.ErrorIs(t, err, os.ErrPermission)
		require.ErrorContains(t, err, "cannot read the archive")
		_, err = r.Import(t.Context(), bytes.NewReader(oci(t, next, nil)), local.ImportOptions{Name: "Not//valid"})
		require.ErrorContains(t, err, `cannot import under the name "Not//valid"`)
	})
}

// TestRealImportWithoutContainerd checks that losing containerd during an import is not an ArchiveError.
func TestRealImportWithoutContainerd(t *testing.T) {
	needs.Isolation(t)
	forEachContainerd(t, func(t *testing.T, r *fixture) {
		t.Helper()
		validArchive := docker(t, map[string]v1.Image{"site.local/app:1": build(t, "interrupted")})
		in, out := io.Pipe()
		killed := make(chan error, 1)
		go func() {
			_, err := out.Write(validArchive[:len(validArchive)/2])
			killed <- errors.Join(err, r.containerd.Kill9(t.Context()))
			_, err = out.Write(validArchive[len(validArchive)/2:])
			_ = out.CloseWithError(err)
		}()
		_, err := r.Import(t.Context(), in, local.ImportOptions{})
		require.NoError(t, <-killed)
		require.NoError(t, in.Close())
		require.Error(t, err)
		var bad *local.ArchiveError
		require.NotErrorAs(t, err, &bad)
		require.ErrorContains(t, err, "cannot import: containerd became unavailable")
		require.NoError(t, r.containerd.Restart(t.Context()))
		_, err = r.Import(t.Context(), bytes.NewReader(validArchive), local.ImportOptions{})
		require.NoError(t, err)
		require.NoError(t, r.checkUsable("site.local/app:1"))
	})
}

// failingReader always returns a read error.
type failingReader struct{}

func (failingReader) Read([]byte) (int, error) { return 0, os.ErrPermission }

func corrupted(text []byte) []byte {
	text = slices.Clone(text)
	for i := range 64 {
		text[len(text)/2+i] ^= 0xff
	}
	return text
}

func textDir(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "readme"), []byte("hello"), 0o600))
	return dir
}

// replaceLayer returns a docker save archive in which one layer has another image's content.
func replaceLayer(t *testing.T, i, other v1.Image) []byte {
	t.Helper()
	layers, err := i.Layers()
	require.NoError(t, err)
	wrong, err := other.Layers()
	require.NoError(t, err)
	digest, err := layers[1].Digest()
	require.NoError(t, err)
	stream, err := wrong[1].Compressed()
	require.NoError(t, err)
	text, err := io.ReadAll(stream)
	require.NoError(t, err)
	in := tar.NewReader(bytes.NewReader(docker(t, map[string]v1.Image{"site.local/app:1": i})))
	var out bytes.Buffer
	w := tar.NewWriter(&out)
	for {
		header, err := in.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		require.NoError(t, err)
		body, err := io.ReadAll(in)
		require.NoError(t, err)
		if header.Name == digest.Hex+".tar.gz" {
			body, header.Size = text, int64(len(text))
		}
		require.NoError(t, w.WriteHeader(header))
		_, err = w.Write(body)
		require.NoError(t, err)
	}
	require.NoError(t, w.Close())
	return out.Bytes()
}

func ctr(t *testing.T, c *testenv.Containerd, args ...string) string {
	t.Helper()
	out, err := runCtr(t.Context(), c, args...)
	require.NoError(t, err, out)
	return out
}
