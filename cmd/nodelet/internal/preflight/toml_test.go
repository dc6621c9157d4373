package preflight

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestSetTOML(t *testing.T) {
	const debian = `version = 2

[plugins]
  [plugins."io.containerd.grpc.v1.cri"]
    [plugins."io.containerd.grpc.v1.cri".cni]
      bin_dir = "/usr/lib/cni"  # Debian's
      conf_dir = "/etc/cni/net.d"
`
	cni := []string{"plugins", "io.containerd.grpc.v1.cri", "cni"}
	for name, c := range map[string]struct {
		text  string
		value any
		key   []string
		want  string
	}{
		"empty file":    {"", true, []string{"a", "b.c", "on"}, "[a.\"b.c\"]\n  on = true\n"},
		"top-level key": {"# mine\n[a]\n", 2, []string{"version"}, "version = 2\n# mine\n[a]\n"},
		"changed value": {
			debian, "/opt/cni/bin", append(cni, "bin_dir"),
			"version = 2\n\n[plugins]\n  [plugins.\"io.containerd.grpc.v1.cri\"]\n    [plugins.\"io.containerd.grpc.v1.cri\".cni]\n" +
				"      bin_dir = '/opt/cni/bin'  # Debian's\n      conf_dir = \"/etc/cni/net.d\"\n",
		},
		"unchanged value": {debian, "/usr/lib/cni", append(cni, "bin_dir"), debian},
		"missing table":   {debian, true, []string{"plugins", "x", "on"}, debian + "\n[plugins.x]\n  on = true\n"},
		"a table without keys, at the end": {
			"[a]\n  [a.b] # here", true, []string{"a", "b", "on"}, "[a]\n  [a.b] # here\n    on = true\n",
		},
		"a table with keys": {"[a]\nx = 1\n[b]\ny = 1\n", true, []string{"a", "on"}, "[a]\non = true\nx = 1\n[b]\ny = 1\n"},
		"multi-line list": {
			"off = [\n  \"cri\", # why\n  \"x\",\n] # end\nz = 1\n", []string{"x"}, []string{"off"}, "off = ['x'] # end\nz = 1\n",
		},
		"special characters":             {"", []string{"it's", "a\nb", `c\"`}, []string{"x"}, `x = ["it's", "a\nb", 'c\"']` + "\n"},
		"an empty list":                  {"off = [\"cri\"]\n", []string{}, []string{"off"}, "off = []\n"},
		"dotted key":                     {"[a]\nb.on = false\n", true, []string{"a", "b", "on"}, "[a]\nb.on = true\n"},
		"same key in an array of tables": {"[[a]]\non = false\n[b]\n", true, []string{"b", "on"}, "[[a]]\non = false\n[b]\n  on = true\n"},
		"CRLF":                           {"[a]\r\nx = 1\r\n", 2, []string{"a", "x"}, "[a]\r\nx = 2\r\n"},
	} {
		t.Run(name, func(t *testing.T) {
			got, err := setTOML(c.text, c.value, c.key...)
			require.NoError(t, err)
			require.Equal(t, c.want, got)
			again, err := setTOML(got, c.value, c.key...)
			require.NoError(t, err)
			require.Equal(t, got, again)
		})
	}
	for _, text := range []string{"a = {b = {}}\n", "[[a]]\n", "a = 1\n"} {
		_, err := setTOML(text, true, "a", "b", "on")
		require.EqualError(t, err, "cannot set a.b.on to true: set it by hand", text)
	}
	_, err := setTOML("x", true, "on")
	require.ErrorContains(t, err, "invalid TOML: ")
}
