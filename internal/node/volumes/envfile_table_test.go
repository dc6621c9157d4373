package volumes

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
)

// TestEnvFileSyntax covers env file syntax. Single-quoted values are literal.
func TestEnvFileSyntax(t *testing.T) {
	m := newManager(t)
	p := testPod([]corev1.Volume{emptyDirVolume("e")})
	require.NoError(t, m.SetUp(t.Context(), p))
	for name, c := range map[string]struct{ text, want, fails string }{
		"spaces and tabs before a name":     {"X='1'\n \t V='2'\n", "2", ""},
		"empty lines and comments around":   {"# V='no'\n\n  # more\nV='yes'\n\n", "yes", ""},
		"no trailing newline":               {"V='1'", "1", ""},
		"trailing comment":                  {"V='1' # why\n", "1", ""},
		"hash sign in the value":            {"V='1 # 2'\n", "1 # 2", ""},
		"spaces in the value":               {"V='  1  '\n", "  1  ", ""},
		"nothing but spaces":                {"V='   '\n", "   ", ""},
		"equals sign in the value":          {"V='a=b=c'\n", "a=b=c", ""},
		"double quotes in the value":        {`V='{"a": "b"}'` + "\n", `{"a": "b"}`, ""},
		"backslashes in the value":          {`V='C:\new\t'` + "\n", `C:\new\t`, ""},
		"variables are not expanded":        {"HOME='/root'\nV='$HOME ${HOME} $(HOME) `id`'\n", "$HOME ${HOME} $(HOME) `id`", ""},
		"non-ASCII value":                   {"V='жук 甲虫 🪲'\n", "жук 甲虫 🪲", ""},
		"several lines":                     {"V='one\n  two\n\nthree \n'\nX='4'\n", "one\n  two\n\nthree \n", ""},
		"assignment in a multiline value":   {"V='a:\nX='\nX='1'\n", "a:\nX=", ""},
		"a certificate":                     {"V='-----BEGIN X-----\nAb+/=\n-----END X-----'\n", "-----BEGIN X-----\nAb+/=\n-----END X-----", ""},
		"missing key":                       {"X='1'\n", "", ""},
		"empty value":                       {"V=''\n", "", ""},
		"a space before the equals sign":    {"V ='1'\n", "", "line 1"},
		"a syntax error on an earlier line": {"X = '1'\nV='1'\n", "", "line 1"},
		"no name":                           {"='1'\nV='1'\n", "", "line 1"},
		"no equals sign":                    {"X='1'\nnonsense\nV='1'\n", "", "line 2"},
		"no quotes":                         {"V=1\n", "", "line 1"},
		"double quotes":                     {"V=\"1\"\n", "", "line 1"},
		"two quoted parts":                  {"V='a''b'\n", "", "line 1"},
		"a space after the equals sign":     {"V= '1'\n", "", "line 1"},
		"a comment without a space":         {"V='1'# why\n", "", "line 1"},
		"text after the quotes":             {"V='a'b\n", "", "line 1"},
		"unterminated quote":                {"V='a\nX=1\n", "", "quote"},
		"later syntax errors are ignored":   {"V='1'\nnonsense\n", "1", ""},
	} {
		t.Run(name, func(t *testing.T) {
			require.NoError(t, os.WriteFile(filepath.Join(m.EmptyDir(uid, "e"), "env"), []byte(c.text), 0o600))
			got, found, err := m.EnvValue(p, &corev1.FileKeySelector{VolumeName: "e", Path: "env", Key: "V"})
			if c.fails != "" {
				require.ErrorContains(t, err, c.fails)
				require.ErrorContains(t, err, `cannot read file env of volume "e": `)
				return
			}
			require.NoError(t, err)
			require.Equal(t, c.want, got)
			require.Equal(t, name != "missing key", found)
		})
	}
}
