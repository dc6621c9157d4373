package images

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/store"
	"nodelet.dev/nodelet/internal/telemetry/events"
	"nodelet.dev/nodelet/runtime"
)

// newOptions returns Options with an empty root directory.
func newOptions(t *testing.T, c config.Configuration) Options {
	t.Helper()
	db, err := store.Open(filepath.Join(t.TempDir(), "state.db"))
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	return Options{
		Config: config.NewCurrent(c), Store: db, Objects: objects.NewCache(), Events: events.NewLog("nodelet", "edge"),
		Now: func() pod.Timestamp { return pod.Timestamp{} }, FakeRuntime: true,
	}
}

// TestRegistryFiles checks the default credential files.
func TestRegistryFiles(t *testing.T) {
	c := config.Default()
	require.Equal(t, []string{"/var/lib/nodelet/config.json", "/root/.docker/config.json"}, registryFiles(&c))
	c.RegistryConfigFiles = []string{"/etc/a.json", "/etc/b.json"}
	require.Equal(t, c.RegistryConfigFiles, registryFiles(&c))
}

// TestImageSources checks that all credential fields reach the runtime, that invalid files cause events, and that
// FakeRuntime disables imports.
func TestImageSources(t *testing.T) {
	c := config.Default()
	c.RootDirectory = t.TempDir()
	file := filepath.Join(c.RootDirectory, "config.json")
	require.NoError(t, os.WriteFile(file, []byte(`{"auths": {
		"a.example.com": {"username": "u", "password": "p"}, "b.example.com": {"identitytoken": "i"}, "c.example.com": {"registrytoken": "r"}}}`), 0o600))
	c.RegistryConfigFiles = []string{file} // by default, root's own credentials are read too
	c.ImageCredentialProviderConfigFile, c.ImageCredentialProviderBinDir = filepath.Join(c.RootDirectory, "none.yaml"), "/bin"
	o := newOptions(t, c)
	s := NewPullHooks(o)
	recorded := o.Events.List()
	require.Len(t, recorded, 1)
	require.Equal(t, "CredentialProviderInvalid", recorded[0].Reason)
	require.Contains(t, recorded[0].Message, "cannot read the configuration of credential providers")
	for image, want := range map[string]runtime.Auth{
		"a.example.com/web:1": {Username: "u", Password: "p", Source: file + ` (entry "a.example.com")`},
		"b.example.com/web:1": {IdentityToken: "i", Source: file + ` (entry "b.example.com")`},
		"c.example.com/web:1": {RegistryToken: "r", Source: file + ` (entry "c.example.com")`},
	} {
		found, err := s.Credentials(t.Context(), image)
		require.ErrorContains(t, err, "none.yaml")
		require.Equal(t, []runtime.Auth{want}, found)
	}
	require.False(t, s.AwaitImport(t.Context()))
}
