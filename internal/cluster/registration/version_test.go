package registration

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/util/version"
	"k8s.io/client-go/rest"

	"nodelet.dev/nodelet/internal/apis/kubeclient"
)

func TestVersionIsSemanticAndFollowsGoMod(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	for _, nodeletVersion := range []string{"v1.2.3", "v0.0.0-dev", "v1.2.3-rc.1+dirty", "1.2.3~git"} {
		v, err := version.ParseSemantic(LoadVersion(t.Context(), t.TempDir(), nodeletVersion).String())
		require.NoError(t, err)
		require.Equal(t, kubernetesVersion, fmt.Sprintf("v%d.%d.%d", v.Major(), v.Minor(), v.Patch()))
		require.Empty(t, v.PreRelease())
	}
	text, err := os.ReadFile("../../../go.mod")
	require.NoError(t, err)
	require.Contains(t, string(text), "k8s.io/kubernetes "+kubernetesVersion+"\n")
}

func TestVersionIsNeverNewerThanKubeadmOrTheCluster(t *testing.T) {
	bin, root := t.TempDir(), t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(bin, "kubeadm"), []byte("#!/bin/sh\necho v1.35.1\n"), 0o700))
	t.Setenv("PATH", bin)
	v := LoadVersion(t.Context(), root, "v2.0.0")
	require.Equal(t, "v1.35.1+nodelet-2.0.0", v.String())

	for _, c := range []struct{ response, want string }{
		{`{"gitVersion":"v1.99.0"}`, kubernetesVersion},
		{`{"gitVersion":"v1.34.3-eks-4096722"}`, "v1.34.3"},
		{"<html>", "v1.34.3"},
	} {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, c.response) }))
		client, err := kubeclient.New(&rest.Config{Host: s.URL}, "test")
		require.NoError(t, err)
		require.Equal(t, c.response != "<html>", v.Refresh(t.Context(), client.Core))
		s.Close()
		require.Equal(t, c.want+"+nodelet-2.0.0", v.String())
		require.Equal(t, v.String(), LoadVersion(t.Context(), root, "v2.0.0").String(), "after a restart")
	}
}
