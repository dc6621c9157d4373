package e2e

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/config"
	"nodelet.dev/nodelet/runtime/fakecri"
)

// The guide, the hint of nodelet login and the error of a denied pull name the same file first, and a login in that file works.
func TestRegistryLoginHasOneAnswer(t *testing.T) {
	t.Parallel()
	const image = "registry.example.com/app:1"
	namedFile := func(text string) string {
		m := regexp.MustCompile("add credentials for (?:the registry|registry.example.com) to `?(/[^\\s`;]+)").FindStringSubmatch(text)
		require.NotNil(t, m, text)
		return m[1]
	}
	section := guideSection(t, editedFile(t, "../../../docs/container-images.md"), "Private registries")
	firstParagraph, _, _ := strings.Cut(section, "\n\n")
	file := namedFile(firstParagraph)

	n := newNodeWithoutRuntime(t, binary(t))
	hint, err := n.command("login", "registry.example.com").CombinedOutput()
	require.Error(t, err)
	require.Equal(t, file, namedFile(string(hint)))

	cri := fakecri.New(fakecri.Options{PullAny: true, Images: []fakecri.Image{{Ref: image, Username: "shop", Password: "secret"}}})
	t.Cleanup(cri.Close)
	require.NoError(t, cri.Listen(strings.TrimPrefix(n.endpoint, "unix://")))
	n.start()
	n.apply("app", podWithImage("app", image, "Always"))
	n.eventually("the pull is denied", func() bool { return n.pods() != nil && n.podEvents("app", "Failed") != "" })
	inRoot, isInRoot := strings.CutPrefix(file, config.Default().RootDirectory+"/")
	require.True(t, isInRoot, file)
	file = filepath.Join(n.dir, "root", inRoot) // this node has its own root directory
	require.Equal(t, file, namedFile(n.podEvents("app", "Failed")))

	require.NoError(t, os.WriteFile(file, []byte(fencedBlocks(section, "json")[0]), 0o600))
	n.awaitReady("app")
}
