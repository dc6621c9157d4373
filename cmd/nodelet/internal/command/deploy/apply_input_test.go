package deploy

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestApplyLimitsInput(t *testing.T) {
	for size, allowed := range map[int]int{0: inputFilesMax, 1 << 20: inputBytesMax >> 20} {
		r, data := inputReader{seen: map[string]bool{}}, make([]byte, size)
		read := func() ([]byte, error) { return data, nil }
		for i := range allowed {
			require.NoError(t, r.addFile(fmt.Sprint("f", i), read))
		}
		require.ErrorContains(t, r.addFile("last", read), "at most 1000 files and 32 MiB")
	}
}
