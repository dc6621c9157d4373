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

// formatOneJobs are Jobs in the first format that has any.
const formatOneJobs = `[{"namespace":"shop","name":"ignored"},{"namespace":"shop","name":"seed","template":{"spec":{"hostname":"a"}}}]`

func withJobs(file string) string {
	return strings.TrimSuffix(file, "}") + `,"jobsSHA256":"` + checksum([]byte(formatOneJobs)) + `","jobs":` + formatOneJobs + "}"
}

// nodelet 0.5.0 requires format 1 and a list of objects with its checksum, and ignores all other fields.
func TestJobsLeaveTheFieldsOfEarlierVersionsUnchanged(t *testing.T) {
	for _, list := range []string{formatOneObjects, "[]"} {
		var fields [2]map[string]json.RawMessage
		for i, text := range []string{backupWith(list), withJobs(backupWith(list))} {
			b, err := DecodeBackup([]byte(text))
			require.NoError(t, err)
			data, err := EncodeBackup(b)
			require.NoError(t, err)
			require.NoError(t, json.Unmarshal(data, &fields[i]))
		}
		require.Len(t, fields[0], 3)
		require.Subset(t, fields[1], fields[0])
		require.Equal(t, "1", string(fields[1]["format"]))
	}
}

func TestBackupIsReadAndWrittenAgain(t *testing.T) {
	var indented bytes.Buffer
	require.NoError(t, json.Indent(&indented, []byte(withJobs(backupWith(formatOneObjects))), "", "  "))
	b, err := DecodeBackup(indented.Bytes())
	require.NoError(t, err)
	require.Equal(t, "Issuer.example.com", objects.RefOf(b.Installed[0]).Kind)
	require.Equal(t, "first", b.Uninstalled[0].(*corev1.Secret).StringData["k"])
	require.Equal(t, objects.SucceededJob{Kind: "Job", Namespace: "shop", Name: "ignored"}, b.Jobs[0])
	require.Equal(t, "a", b.Jobs[1].Template.Spec.Hostname)

	data, err := EncodeBackup(b)
	require.NoError(t, err)
	again, err := DecodeBackup(data)
	require.NoError(t, err)
	require.Equal(t, b, again)
}

func TestUnusableBackupIsRejectedWhole(t *testing.T) {
	good := withJobs(backupWith(formatOneObjects))
	for _, c := range []struct{ text, want string }{
		{"", "it is damaged"},
		{"{}", "checksum"},
		{good[:len(good)/2], "it is damaged"},
		{strings.Replace(good, "first", "firsu", 1), "checksum"},
		{strings.Replace(good, "seed", "seee", 1), "checksum does not match its Jobs"},
		{strings.Replace(good, `"jobs":`, `"jobt":`, 1), "checksum does not match its Jobs"},
		{strings.Replace(good, "jobsSHA", "jobtSHA", 1), "checksum does not match its Jobs"},
		{strings.Replace(good, `"format":1`, `"format":2`, 1), "format 2, which needs a newer nodelet"},
		{backupWith(`[{"kind":"Gadget","object":{}}]`), `the kind "Gadget" needs a newer nodelet`},
		{backupWith(strings.Replace(formatOneObjects, `"name":"db",`, "", 1)), "object 2: it lacks its name"},
	} {
		b, err := DecodeBackup([]byte(c.text))
		require.ErrorContains(t, err, c.want)
		require.True(t, b.IsEmpty())
	}
}

func TestBackupThatCouldNotBeReadIsNotWritten(t *testing.T) {
	large := &corev1.ConfigMap{BinaryData: map[string][]byte{"k": make([]byte, BackupBytesMax*3/4)}}
	_, err := EncodeBackup(objects.Backup{Installed: []objects.Object{large}})
	require.ErrorContains(t, err, "it is larger than 64")
}
