package source

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/objects"
)

func TestRemovalIsNotDelayedByGarbageOfAnotherDelivery(t *testing.T) {
	h := newLastGoodStore(objects.FileSource, nil)
	deliver(h, files{"f": "a=1"}, 0)
	require.Equal(t, "!Syntax", summary(deliver(h, files{"g": "garbage"}, deliveryWindow)))
}

func TestHeirIsTheInvalidFileThatNamesTheObject(t *testing.T) {
	h := newLastGoodStore(objects.FileSource, nil)
	deliver(h, files{"f": "a=1"}, 0)
	set := deliver(h, files{"g": "garbage", "h": "a=typo"}, 0)
	require.Equal(t, "a=1", podsOf(set))
	require.Empty(t, h.origins["g"].items)
	require.Len(t, h.origins["h"].items, 1)
}
