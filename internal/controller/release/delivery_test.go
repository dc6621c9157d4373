package release

import (
	"testing"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/util/sets"

	"nodelet.dev/nodelet/internal/apis/objects"
	"nodelet.dev/nodelet/internal/source"
)

func TestChangedOrigins(t *testing.T) {
	n := newNode()
	n.deliver(map[string]string{"/keeper": web("a") + secret("db", keep, "a"), "/other": service("80")})
	n.deliver(map[string]string{"/keeper": web("a"), "/other": service("80")})
	changedBy := func(manifest string) []string {
		added := source.Parse("/new", []byte(manifest)).Objects
		return sets.List(n.changedOrigins(objects.FileSource, nil, added))
	}
	require.Equal(t, []string{"/new"}, changedBy(secret("unrelated", "", "a")))
	require.Equal(t, []string{"/keeper", "/new"}, changedBy(secret("db", "", "b")), "a kept object moves")
	n.restart()
	require.Equal(t, []string{"/keeper", "/new", "/other"}, changedBy(secret("unrelated", "", "a")), "after a restart")
}
