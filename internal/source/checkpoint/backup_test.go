package checkpoint

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/objects"
)

// formatOneObjects are objects in the first format, which every later version must read.
const formatOneObjects = `[{"kind":"Passive","object":{"apiVersion":"example.com/v1","kind":"Issuer","metadata":{"name":"ca",` +
	`"annotations":{"nodelet.dev/config.origin":"/m"}},"spec":{"a":1}}},{"kind":"Secret","uninstalled":true,"object":{"kind":"Secret","apiVersion":"v1",` +
	`"metadata":{"name":"db","namespace":"shop","annotations":{"nodelet.dev/config.origin":"/m"}},"stringData":{"k":"first"}}}]`

func backupWith(list string) string {
	return `{"format":1,"later":true,"sha256":"` + checksum([]byte(list)) + `","objects":` + list + "}"
}

func TestBackupIsReadAndWrittenAgain(t *testing.T) {
	var indented bytes.Buffer
	require.NoError(t, json.Indent(&indented, []byte(backupWith(formatOneObjects)), "", "  "))
	b, err := DecodeBackup(indented.Bytes())
	require.NoError(t, err)
	require.Equal(t, "Issuer.example.com", objects.RefOf(b.Installed[0]).Kind)
	require.Equal(t, "first", b.Uninstalled[0].(*corev1.Secret).StringData["k"])

	data, err := EncodeBackup(b)
	require.NoError(t, err)
	again, err := DecodeBackup(data)
	require.NoError(t, err)
	require.Equal(t, b, again)
}

func TestUnusableBackupIsRejectedWhole(t *testing.T) {
	good := backupWith(formatOneObjects)
	for _, c := range []struct{ text, want string }{
		{"", "it is damaged"},
		{"{}", "checksum"},
		{good[:len(good)/2], "it is damaged"},
		{strings.Replace(good, "first", "firsu", 1), "checksum"},
		{strings.Replace(good, `"format":1`, `"format":2`, 1), "format 2, which needs a newer nodelet"},
		{backupWith(`[{"kind":"Gadget","object":{}}]`), `the kind "Gadget" needs a newer nodelet`},
		{backupWith(strings.Replace(formatOneObjects, `"name":"db",`, "", 1)), "object 2: it lacks its name"},
	} {
		b, err := DecodeBackup([]byte(c.text))
		require.ErrorContains(t, err, c.want)
		require.Empty(t, b.All())
	}
}

func TestBackupThatCouldNotBeReadIsNotWritten(t *testing.T) {
	large := &corev1.ConfigMap{BinaryData: map[string][]byte{"k": make([]byte, BackupBytesMax*3/4)}}
	_, err := EncodeBackup(objects.Backup{Installed: []objects.Object{large}})
	require.ErrorContains(t, err, "it is larger than 64")
}
