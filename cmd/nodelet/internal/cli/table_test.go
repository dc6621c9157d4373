package cli

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTableLayout(t *testing.T) {
	const why = "the probe of the container has failed three times; see nodelet logs web"
	rows := []string{"NAME\tSTATUS\tIMAGE\tWHY", "web\tFailing\tshop/web:1\t" + why, "db\tRunning\tdb:1\tok", "job\tDone"}
	for width, want := range map[int]string{
		70: `
NAME   STATUS    IMAGE        WHY
web    Failing   shop/web:1   the probe of the container has failed
                              three times; see nodelet logs web
db     Running   db:1         ok
job    Done
`,
		69: `
NAME   STATUS    IMAGE
    WHY
web    Failing   shop/web:1
    the probe of the container has failed three times; see
    nodelet logs web
db     Running   db:1
    ok
job    Done
`,
		26: `
NAME   STATUS
web    Failing
    IMAGE: shop/web:1
    WHY: the probe of the
    container has failed
    three times; see
    nodelet logs web
db     Running
    IMAGE: db:1   WHY: ok
job    Done
`,
	} {
		require.Equal(t, want, "\n"+strings.Join(TableLayout{Header: rows[0], Width: width}.Format(rows), ""), width)
	}
}
