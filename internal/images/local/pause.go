package local

import (
	"archive/tar"
	"bytes"
	"embed"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/containerd/containerd/v2/core/images"
	"github.com/opencontainers/go-digest"
	"github.com/opencontainers/image-spec/specs-go"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// pauseCode holds the text sections of pause/ARCH.s. They are checked in so that go install needs no assembler.
// TestRealPauseSource verifies them. To regenerate one:
//
//	as -o pause.o ARCH.s && objcopy -O binary -j .text pause.o ARCH.bin
//
//go:embed pause/*.bin
var pauseCode embed.FS

// pauseProgram returns the pause program as an ELF executable with one segment.
func pauseProgram(arch string) ([]byte, error) {
	machine := map[string]uint16{"amd64": 62, "arm64": 183}[arch] // EM_X86_64, EM_AARCH64
	code, err := pauseCode.ReadFile("pause/" + arch + ".bin")
	if err != nil {
		return nil, fmt.Errorf("cannot build the sandbox image for %s: import one with nodelet images import", arch)
	}
	const header, base = 64 + 56, 0x400000
	size := uint64(header + len(code))
	var b bytes.Buffer
	for _, field := range []any{
		[]byte("\x7fELF\x02\x01\x01\x00\x00\x00\x00\x00\x00\x00\x00\x00"), // 64 bits, little endian
		uint16(2), machine, uint32(1), // an executable
		uint64(base + header), uint64(64), uint64(0), // entry, segments, no sections
		uint32(0), uint16(64), uint16(56), uint16(1), uint16(64), uint16(0), uint16(0),
		uint32(1), uint32(5), uint64(0), uint64(base), uint64(base), size, size, uint64(0x10000), // to be loaded, readable and executable
		code,
	} {
		if err := binary.Write(&b, binary.LittleEndian, field); err != nil {
			return nil, fmt.Errorf("cannot build the sandbox image: %w", err)
		}
	}
	return b.Bytes(), nil
}

// layout builds a tar archive of an OCI layout.
type layout struct {
	tar  *tar.Writer
	text bytes.Buffer
}

func (l *layout) add(name string, mode int64, data []byte) error {
	if err := l.tar.WriteHeader(&tar.Header{Name: name, Mode: mode, Size: int64(len(data))}); err != nil {
		return err
	}
	_, err := l.tar.Write(data)
	return err
}

// blob adds a blob. Content other than []byte is encoded as JSON.
func (l *layout) blob(mediaType string, content any) (ocispec.Descriptor, error) {
	data, is := content.([]byte)
	if !is {
		var err error
		if data, err = json.Marshal(content); err != nil {
			return ocispec.Descriptor{}, err
		}
	}
	d := ocispec.Descriptor{MediaType: mediaType, Digest: digest.FromBytes(data), Size: int64(len(data))}
	return d, l.add("blobs/"+strings.Replace(d.Digest.String(), ":", "/", 1), 0o644, data)
}

// pauseArchive returns an archive with a sandbox image of that name.
func pauseArchive(name, arch string) ([]byte, error) {
	program, err := pauseProgram(arch)
	if err != nil {
		return nil, err
	}
	var root layout
	root.tar = tar.NewWriter(&root.text)
	if err := root.add("pause", 0o755, program); err != nil {
		return nil, err
	}
	if err := root.tar.Close(); err != nil {
		return nil, err
	}
	var l layout
	l.tar = tar.NewWriter(&l.text)
	layer, err := l.blob(ocispec.MediaTypeImageLayer, root.text.Bytes())
	if err != nil {
		return nil, err
	}
	config, err := l.blob(ocispec.MediaTypeImageConfig, ocispec.Image{
		OS: "linux", Architecture: arch,
		Config: ocispec.ImageConfig{User: "65535:65535", Entrypoint: []string{"/pause"}, WorkingDir: "/"},
		RootFS: ocispec.RootFS{Type: "layers", DiffIDs: []digest.Digest{layer.Digest}},
	})
	if err != nil {
		return nil, err
	}
	versioned := specs.Versioned{SchemaVersion: 2}
	manifest, err := l.blob(ocispec.MediaTypeImageManifest, ocispec.Manifest{
		Versioned: versioned, MediaType: ocispec.MediaTypeImageManifest, Config: config, Layers: []ocispec.Descriptor{layer},
	})
	if err != nil {
		return nil, err
	}
	manifest.Annotations = map[string]string{images.AnnotationImageName: name}
	index, err := json.Marshal(ocispec.Index{Versioned: versioned, Manifests: []ocispec.Descriptor{manifest}})
	if err != nil {
		return nil, err
	}
	if err := l.add(ocispec.ImageIndexFile, 0o644, index); err != nil {
		return nil, err
	}
	if err := l.add(ocispec.ImageLayoutFile, 0o644, []byte(`{"imageLayoutVersion":"1.0.0"}`)); err != nil {
		return nil, err
	}
	return l.text.Bytes(), l.tar.Close()
}
