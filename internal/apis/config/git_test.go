package config_test

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestGitURLHasNoCredentials(t *testing.T) {
	for _, url := range []string{
		"https://host/site.git", "https://deploy@host/site.git", "git@host:site.git", "ssh://a-very-long-name-of-a-user@host:2222/site", "/srv/site",
	} {
		_, err := load(t, head+"git: {url: '"+url+"'}\n")
		require.NoError(t, err, url)
	}
	for _, url := range []string{
		"https://deploy:SECRET@host/a", "HTTPS://SECRET_of_twenty_bytes@host/a", "https://SECRET:@host/a", "ssh://git:SECRET@host/a",
		"https://host/a?token=SECRET", "https://deploy:SECRET/x@host/a", "https://deploy:SECRET%zz@host/a",
	} {
		_, err := load(t, head+"git: {url: '"+url+"'}\n")
		require.ErrorContains(t, err, "git.url: ", url)
		require.NotContains(t, err.Error(), "SECRET")
	}
}

func TestInvalidGitSettings(t *testing.T) {
	_, err := load(t, head+"staticPodPath: ''\ngit: {url: /srv/site, ref: 'a:b', path: ../x, interval: 10ms, schedule: '* * *'}\n")
	for _, field := range []string{"url", "ref", "path", "interval", "schedule"} {
		require.ErrorContains(t, err, "git."+field+": ")
	}
}
