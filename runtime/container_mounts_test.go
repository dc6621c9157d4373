package runtime

import (
	"path"
	"testing"

	"github.com/stretchr/testify/require"
)

const specWithVolume = `{"runtimeSpec": {"mounts": [
	{"source": "proc", "destination": "/proc"},
	{"source": "/srv/volumes/db", "destination": "/db"},
	{"source": "/cri/containers/id/volumes/1", "destination": "db/data/"}]}}`

func TestOnlyVolumesInTheContainersDirectoryAreAnonymous(t *testing.T) {
	require.Equal(t, map[string]string{"/db/data": "/cri/containers/id/volumes/1"}, anonymousVolumes("id", specWithVolume))
}

func FuzzAnonymousVolumes(f *testing.F) {
	f.Add(specWithVolume)
	f.Fuzz(func(t *testing.T, text string) {
		for at := range anonymousVolumes("id", text) {
			require.True(t, path.IsAbs(at))
		}
	})
}
