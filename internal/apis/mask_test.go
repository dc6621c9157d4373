package apis_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis"
)

func TestMaskSecretsLeavesOutWhatItCannotRead(t *testing.T) {
	const configMap = "---\n{apiVersion: v1, kind: ConfigMap, metadata: {name: visible}}\n"
	for name, text := range map[string]string{
		"syntax error": "kind: Secret\nstringData: {key: hunter2\n",
		"no kind":      "stringData: {key: hunter2}\n",
		"no JSON form": "apiVersion: v1\nkind: Secret\nmetadata: {name: db}\nstringData: {key: hunter2, [a]: b}\n",
	} {
		broken := []byte(text + configMap)
		masked := apis.MaskSecrets([]apis.FileChange{{Before: broken}, {After: broken}})
		for _, shown := range []string{string(masked[0].Before), string(masked[1].After)} {
			require.NotContains(t, shown, "hunter2", name)
			require.Contains(t, shown, configMap, name)
		}
	}
}

func TestMaskSecretsLeavesOtherFilesUnchanged(t *testing.T) {
	files := []apis.FileChange{{Before: []byte("# text\n{apiVersion: v1, kind: List, items: [{apiVersion: v1, kind: Pod, metadata: {name: a}}]}")}}
	require.Equal(t, files, apis.MaskSecrets(files))
}
