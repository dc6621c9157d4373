package apps

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestParseFollowSchedule(t *testing.T) {
	for text, valid := range map[string]bool{
		"0 3 * * *": true, "@daily": true, "CRON_TZ=UTC 0 3 * * *": true, "0 0 29 2 *": true,
		"": false, "true": false, "TZ=UTC": false, "CRON_TZ=Nowhere 0 3 * * *": false, "0 0 31 2 *": false, "* * * * * *": false,
	} {
		_, err := ParseFollowSchedule(text)
		require.Equal(t, valid, err == nil, text)
	}
}
