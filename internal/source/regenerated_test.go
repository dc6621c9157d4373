package source

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/text/encoding/unicode"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/objects"
)

// The tests of package manifests compare the agent with apply for a single file.

func chartSecret(password string) string {
	return "---\n# Source: a/templates/secret.yaml\n{apiVersion: v1, kind: Secret, metadata: {name: db}, stringData: {password: " + password + "}}\n"
}

func TestRegeneratedSecretIsRejectedInAnyArrangementOfFiles(t *testing.T) {
	old, next := chartSecret("aaaaaaaa"), chartSecret("bbbbbbbb")
	reader := statefulSet("db", "", "data")
	reader = strings.Replace(reader, "image: IMAGE", "image: i, envFrom: [{secretRef: {name: db}}]", 1)
	for name, deliver := range map[string]func(h *lastGoodStore) objects.Set{
		"one file for each template": func(h *lastGoodStore) objects.Set {
			loadManifest(h, "/db", reader)
			loadManifest(h, "/m", old)
			return loadManifest(h, "/m", next)
		},
		"after a restart": func(h *lastGoodStore) objects.Set {
			return loadManifest(storeAfterRestart(t, loadManifest(h, "/m", old+reader)), "/m", next+reader)
		},
		"renamed file": func(h *lastGoodStore) objects.Set {
			loadManifest(h, "/m", old+reader)
			loadManifest(h, "/renamed", next+reader)
			h.forget("/m")
			return h.buildSet()
		},
		"removed before it is written": func(h *lastGoodStore) objects.Set {
			loadManifest(h, "/m", old+reader)
			h.forget("/m")
			h.buildSet()
			return loadManifest(h, "/m", next+reader)
		},
	} {
		set := deliver(newLastGoodStore(objects.FileSource, nil))
		require.Equal(t, "!RegeneratedSecret(kept)", summary(set), name)
		require.Equal(t, "aaaaaaaa", objects.OfType[*corev1.Secret](set.Objects)[0].StringData["password"], name)
		require.Len(t, set.Workloads, 1, name)
	}
}

func TestTwinHooksAreAcceptedAgainAfterARestart(t *testing.T) {
	hook := func(event, password string) string {
		return strings.Replace(chartSecret(password), "name: db", "name: db, annotations: {helm.sh/hook: "+event+"}", 1)
	}
	text := hook("pre-install", "aaaaaaaa") + hook("pre-upgrade", "bbbbbbbb") + statefulSet("db", "", "data")
	set := loadManifest(newLastGoodStore(objects.FileSource, nil), "/m", text)
	require.Empty(t, errorsOf(loadManifest(storeAfterRestart(t, set), "/m", text)))
}

func TestMarkIsFoundInAnyEncoding(t *testing.T) {
	const mark = "# nodelet.dev/change-secret: db/a\r\n"
	utf16, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(mark)
	require.NoError(t, err)
	for _, text := range []string{mark, "\ufeff" + mark, utf16} {
		require.Equal(t, []SecretKey{{"db", "a"}}, MarkedKeys([]byte(text), nil))
	}
}

func FuzzMarkedKeys(f *testing.F) {
	f.Add([]byte("\ufeff # nodelet.dev/change-secret: 'db/a', db/b\r\n"))
	f.Fuzz(func(t *testing.T, data []byte) {
		keys := MarkedKeys(data, nil)
		require.Equal(t, keys, MarkedKeys([]byte(MarkComment(keys)), nil))
	})
}
