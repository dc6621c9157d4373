package local_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	goruntime "runtime"
	"testing"

	"github.com/containerd/containerd/v2/core/images"
	"github.com/containerd/platforms"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/images/local"
	"nodelet.dev/nodelet/internal/test/needs"
)

// savedLayout writes an OCI layout as docker save does: an index may list manifests whose blobs are absent.
type savedLayout struct {
	t   *testing.T
	dir string
}

func (l savedLayout) blob(mediaType string, value any) ocispec.Descriptor {
	data, isRaw := value.([]byte)
	if !isRaw {
		var err error
		data, err = json.Marshal(value)
		require.NoError(l.t, err)
	}
	d := ocispec.Descriptor{MediaType: mediaType, Digest: digest.FromBytes(data), Size: int64(len(data))}
	require.NoError(l.t, os.MkdirAll(filepath.Dir(l.path(d)), 0o755))
	require.NoError(l.t, os.WriteFile(l.path(d), data, 0o600))
	return d
}

func (l savedLayout) path(d ocispec.Descriptor) string {
	return filepath.Join(l.dir, "blobs", "sha256", d.Digest.Encoded())
}

func (l savedLayout) manifest(config, layer ocispec.Descriptor) ocispec.Descriptor {
	return l.blob(ocispec.MediaTypeImageManifest, ocispec.Manifest{SchemaVersion: 2, Config: config, Layers: []ocispec.Descriptor{layer}})
}

// image has a unique layer, or the blobs of an earlier import would complete it.
func (l savedLayout) image(architecture string) ocispec.Descriptor {
	files := l.t.TempDir()
	require.NoError(l.t, os.WriteFile(filepath.Join(files, "unique"), []byte(files), 0o600))
	layer, platform := l.blob(ocispec.MediaTypeImageLayer, pack(l.t, files)), ocispec.Platform{OS: "linux", Architecture: architecture}
	config := ocispec.Image{Platform: platform, RootFS: ocispec.RootFS{Type: "layers", DiffIDs: []digest.Digest{layer.Digest}}}
	d := l.manifest(l.blob(ocispec.MediaTypeImageConfig, config), layer)
	d.Platform = &platform
	return d
}

func (l savedLayout) artifact(configType, layerType string) ocispec.Descriptor {
	return l.manifest(l.blob(configType, []byte("{}")), l.blob(layerType, l.t.TempDir()))
}

func (l savedLayout) absent(d ocispec.Descriptor) ocispec.Descriptor {
	require.NoError(l.t, os.Remove(l.path(d)))
	return d
}

func (l savedLayout) index(manifests ...ocispec.Descriptor) ocispec.Descriptor {
	return l.blob(ocispec.MediaTypeImageIndex, ocispec.Index{SchemaVersion: 2, Manifests: manifests})
}

func (l savedLayout) archive(top []ocispec.Descriptor) []byte {
	require.NoError(l.t, os.Rename(l.path(l.index(top...)), filepath.Join(l.dir, "index.json")))
	require.NoError(l.t, os.WriteFile(filepath.Join(l.dir, "oci-layout"), []byte(`{"imageLayoutVersion":"1.0.0"}`), 0o600))
	return pack(l.t, l.dir)
}

func annotated(d ocispec.Descriptor, key, value string) ocispec.Descriptor {
	d.Annotations = map[string]string{key: value}
	return d
}

func TestRealImportSelectsTheBestSavedPlatform(t *testing.T) {
	needs.Isolation(t)
	type top = []ocispec.Descriptor
	const own, foreign, damaged = goruntime.GOARCH, "s390x", "the archive is damaged or incomplete"
	worse := map[string]string{"amd64": "386", "arm64": "arm"}[own] // this machine can run it too
	onlyFor := func(architecture string) string {
		return fmt.Sprintf("this machine is %s, and the archive has only images for linux/%s", platforms.DefaultString(), architecture)
	}
	forEachContainerd(t, func(t *testing.T, r *fixture) {
		t.Helper()
		var l savedLayout
		var name string
		var wanted ocispec.Descriptor
		named := func(d ocispec.Descriptor) ocispec.Descriptor { return annotated(d, images.AnnotationImageName, name) }
		want := func(d ocispec.Descriptor) ocispec.Descriptor { wanted = d; return named(d) }
		attestation := func() ocispec.Descriptor {
			return l.artifact(ocispec.MediaTypeEmptyJSON, "application/vnd.in-toto+json")
		}
		signature := func() ocispec.Descriptor {
			return l.artifact(ocispec.MediaTypeImageConfig, "application/vnd.dev.cosign.simplesigning.v1+json")
		}
		referrer := func(d ocispec.Descriptor) ocispec.Descriptor {
			return annotated(d, images.AnnotationManifestSubject, wanted.Digest.String())
		}
		for i, c := range []struct {
			name    string
			top     func() top
			wantErr string
		}{
			{"official image", func() top {
				attested := l.absent(attestation())
				attested.Platform = &ocispec.Platform{OS: "unknown", Architecture: "unknown"}
				return top{want(l.index(l.absent(l.image(worse)), l.image(own), l.absent(l.image(foreign)), attested))}
			}, ""},
			{"nested index", func() top { return top{want(l.index(l.index(l.image(own))))} }, ""},
			{"one entry per platform", func() top { return top{named(l.image(worse)), want(l.image(own)), named(l.image(foreign))} }, ""},
			{"entry of an absent platform", func() top { return top{named(l.absent(l.image(worse))), want(l.image(own))} }, ""},
			{"referrers", func() top { return top{want(l.image(own)), referrer(attestation()), referrer(l.absent(signature()))} }, ""},
			{"artifacts without an annotation", func() top { return top{attestation(), signature(), l.index(signature()), want(l.image(own))} }, ""},
			{"other platform", func() top { return top{named(l.index(l.absent(l.image(own)), l.image(foreign)))} }, onlyFor(foreign)},
			{"worse platform than listed", func() top { return top{named(l.index(l.absent(l.image(own)), l.image(worse)))} }, onlyFor(worse)},
			{"no platform saved", func() top { return top{named(l.index(l.absent(l.image(own)), l.absent(l.image(foreign))))} }, damaged},
			{"second image absent", func() top {
				return top{named(l.image(own)), annotated(l.absent(l.image(own)), images.AnnotationImageName, "site.local/second:1")}
			}, damaged},
			{"only a signature", func() top { return top{signature()} }, "there is no image in the archive"},
		} {
			l, name = savedLayout{t, t.TempDir()}, fmt.Sprint("site.local/web:", i)
			imported, err := r.Import(t.Context(), bytes.NewReader(l.archive(c.top())), local.ImportOptions{})
			if c.wantErr != "" {
				require.ErrorContains(t, err, c.wantErr, c.name)
				require.ErrorAs(t, err, new(*local.ArchiveError), c.name)
				require.Nil(t, r.criImage(name), c.name)
				continue
			}
			require.NoError(t, err, c.name)
			require.Len(t, imported, 1, c.name)
			require.Equal(t, wanted.Digest.String(), imported[0].Digest, c.name)
			ctr(t, r.containerd, "images", "tag", name, "site.local/scratch:1")
			ctr(t, r.containerd, "images", "rm", "--sync", "site.local/scratch:1") // runs containerd's garbage collection
			ctr(t, r.containerd, "images", "export", "--skip-manifest-json", filepath.Join(t.TempDir(), "out.tar"), name)
			require.NoError(t, r.checkUsable(name), c.name)
		}
	})
}
