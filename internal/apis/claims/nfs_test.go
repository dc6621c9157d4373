package claims

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/apis/pv"
)

func TestNFSServer(t *testing.T) {
	for server, want := range map[string]string{
		"Files.example.com": "Files.example.com:/a b", "192.0.2.1": "192.0.2.1:/a b",
		"fd00::1": "[fd00::1]:/a b", "[fd00::1]": "[fd00::1]:/a b", "fe80::1%eth0": "[fe80::1%eth0]:/a b",
		"-obind": "", "--bind": "", "LABEL=root": "", "/etc": "", "a b": "", "a:2049": "", "[fd00::1": "", "[a]": "",
	} {
		export := pv.NFSVolume("v", &corev1.NFSVolumeSource{Server: server, Path: "/a b"}, nil).Path
		if want == "" {
			require.ErrorContains(t, pv.CheckExport(export), "nfs.server must be a host name or an IP address", server)
			continue
		}
		require.NoError(t, pv.CheckExport(export))
		require.Equal(t, want, export)
	}
}
