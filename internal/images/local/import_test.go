package local

import (
	"bytes"
	"testing"

	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
	"github.com/stretchr/testify/require"
)

func TestIndexIsLimitedBeforeItIsRead(t *testing.T) {
	const list = `{"manifests": [{"size": 1}]}`
	text := append([]byte(list), bytes.Repeat([]byte(" "), indexBytesMax-len(list))...)
	// The descriptor has the content, so neither call may use the store.
	manifests, err := readIndex(t.Context(), nil, ocispec.Descriptor{Data: text, Size: indexBytesMax, Digest: digest.FromBytes(text)})
	require.NoError(t, err)
	require.Len(t, manifests, 1)

	_, err = readIndex(t.Context(), nil, ocispec.Descriptor{Size: indexBytesMax + 1})
	require.ErrorAs(t, err, new(*ArchiveError))
	require.ErrorContains(t, err, "index.json is larger than 10 MiB")
}
