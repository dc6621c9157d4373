package local

import (
	"archive/tar"
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/containerd/containerd/v2/core/images"
	"github.com/opencontainers/go-digest"
	"github.com/opencontainers/image-spec/specs-go"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// pauseCode returns the program that holds the namespaces of a pod, for an architecture of
// Go: it waits for signals, reaps the processes that are left to it, and ends on TERM and INT.
// All three signals are blocked first, since the kernel drops those that the first process of
// a PID namespace neither blocks nor handles.
func pauseCode(arch string) (code string, machine uint16) {
	const (
		machineAMD64 = 62
		machineARM64 = 183
	)
	switch arch {
	case "amd64":
		return "6802400100" + // push INT|CHLD|TERM
			"31ff4889e631d26a08415ab80e0000000f05" + // rt_sigprocmask(SIG_BLOCK, rsp, 0, 8)
			"6aff5f31f66a015a4531d2b83d0000000f05" + // reap: wait4(-1, 0, WNOHANG, 0)
			"85c07fea" + // test eax, eax; jg reap
			"4889e731f631d26a08415ab8800000000f05" + // wait: rt_sigtimedwait(rsp, 0, 0, 8)
			"83f81174d3" + // cmp eax, CHLD; je reap
			"85c078e5" + // test eax, eax; js wait
			"31ffb83c0000000f05", machineAMD64 // exit(0)
	case "arm64":
		return "490088d2" + "2900a0f2" + "e90f1ff8" + // push INT|CHLD|TERM
			"000080d2" + "e1030091" + "020080d2" + "030180d2" + "e81080d2" + "010000d4" + // rt_sigprocmask
			"00008092" + "010080d2" + "220080d2" + "030080d2" + "882080d2" + "010000d4" + // reap: wait4
			"1f0000f1" + "2cffff54" + // cmp x0, 0; b.gt reap
			"e0030091" + "010080d2" + "020080d2" + "030180d2" + "281180d2" + "010000d4" + // wait: rt_sigtimedwait
			"1f4400f1" + "20feff54" + // cmp x0, CHLD; b.eq reap
			"00ffffb7" + // tbnz x0, 63, wait
			"000080d2" + "a80b80d2" + "010000d4", machineARM64 // exit(0)
	}
	return "", 0
}

// pauseProgram makes an executable file: its header, one segment, and the code.
func pauseProgram(arch string) ([]byte, error) {
	text, machine := pauseCode(arch)
	code, err := hex.DecodeString(text)
	if err != nil || len(code) == 0 {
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

// layout is an OCI layout in a tar.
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

// blob adds what others refer to by its digest. What is no text becomes JSON.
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
		Platform: ocispec.Platform{OS: "linux", Architecture: arch},
		Config:   ocispec.ImageConfig{User: "65535:65535", Entrypoint: []string{"/pause"}, WorkingDir: "/"},
		RootFS:   ocispec.RootFS{Type: "layers", DiffIDs: []digest.Digest{layer.Digest}},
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
