package source

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestKustomizationIsReportedAndKeepsNoObject(t *testing.T) {
	const body = "resources: [web.yaml]\nimages:\n- name: web\n  newTag: '2'\n"
	for name, text := range map[string]string{
		"kustomization.yaml": body, "Kustomization": body, "kustomization.yml": "apiVersion: kustomize.config.k8s.io/v1beta1\nkind: Kustomization\n" + body,
	} {
		dir := t.TempDir()
		write(t, filepath.Join(dir, name), text)
		write(t, filepath.Join(dir, "web.yaml"), manifest("web", "1"))
		out := start(t, &File{Path: dir})
		waitForUpdate(t, out, "web=1 !Kustomization")
		require.NoError(t, os.Remove(filepath.Join(dir, "web.yaml")))
		waitForUpdate(t, out, "!Kustomization")
	}
}
