package agent

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"encoding/json"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"

	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/store"
	"nodelet.dev/nodelet/internal/test/hotstates"
)

// hotUpgradeFixtures returns the state file of v0.0.0-4 for each state of a hot upgrade that it could store.
func hotUpgradeFixtures() map[pod.HotState]string {
	files := map[pod.HotState]string{}
	for _, state := range hotstates.All() {
		files[state] = "hot-" + cmp.Or(string(state), "Stable")
	}
	delete(files, pod.HotDrainingWithoutPrevious)
	return files
}

// decodeStoredObject decodes a value of the bucket objects, which has the object's JSON in base64.
func decodeStoredObject(value string) (object store.Object, isObject bool) {
	err := json.Unmarshal([]byte(value), &object)
	return object, err == nil && object.Raw != nil
}

// openReleaseFixture opens a copy of a fixture, and returns its content from before the migration.
func openReleaseFixture(t *testing.T, release, name string) (db *store.Store, path string, content map[string]map[string]string) {
	t.Helper()
	path = unpackReleaseFixture(t, release, name)
	content = dumpState(t, path)
	db, err := store.Open(path)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	return db, path, content
}

// unpackReleaseFixture returns the path of a copy of a fixture.
func unpackReleaseFixture(t *testing.T, release, name string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), stateFile)
	require.NoError(t, os.WriteFile(path, gunzipFile(t, filepath.Join("testdata", release, name+".db.gz")), 0o600))
	return path
}

func gunzipFile(t *testing.T, path string) []byte {
	t.Helper()
	packed, err := os.ReadFile(path)
	require.NoError(t, err)
	reader, err := gzip.NewReader(bytes.NewReader(packed))
	require.NoError(t, err)
	data, err := io.ReadAll(reader)
	require.NoError(t, err)
	return data
}

// dumpState returns the values of a state file by innermost bucket and key. It reads a copy, because an open file is locked.
func dumpState(t *testing.T, path string) map[string]map[string]string {
	t.Helper()
	data, err := os.ReadFile(path)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(path+".copy", data, 0o600))
	db, err := bbolt.Open(path+".copy", 0o600, &bbolt.Options{ReadOnly: true})
	require.NoError(t, err)
	content := map[string]map[string]string{}
	var walk func(name []byte, b *bbolt.Bucket) error
	walk = func(name []byte, b *bbolt.Bucket) error {
		content[string(name)] = map[string]string{}
		return b.ForEach(func(k, v []byte) error {
			if v == nil {
				return walk(k, b.Bucket(k))
			}
			content[string(name)][string(k)] = string(v)
			return nil
		})
	}
	require.NoError(t, db.View(func(tx *bbolt.Tx) error { return tx.ForEach(walk) }))
	require.NoError(t, db.Close())
	return content
}
