package credentials_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/images/credentials"
)

// TestLookup checks that Secrets are matched like files, one document at a time.
func TestLookup(t *testing.T) {
	dockerConfigJSON := credentials.Document{Source: "Secret a", Text: []byte(`{"auths": {
		"registry.example.com": {"username": "wide", "password": "1"},
		"registry.example.com/team": {"username": "narrow", "password": "2"}}}`)}
	legacy := credentials.Document{Source: "Secret b", Legacy: true, Text: []byte(`{"https://registry.example.com": {"auth": "b2xkOjM="}}`)}
	broken := credentials.Document{Source: "Secret c", Text: []byte(`{"auths": {"registry.example.com": {"auth": "?"}}}`)}
	invalidJSON := credentials.Document{Source: "Secret d", Legacy: true, Text: []byte(`nonsense`)}

	auths, problems := credentials.Lookup("registry.example.com/team/app:1", []credentials.Document{dockerConfigJSON, broken, legacy, invalidJSON})
	var users []string
	for _, a := range auths {
		users = append(users, a.Username)
	}
	require.Equal(t, []string{"narrow", "wide", "old"}, users)
	require.Len(t, problems, 2)
	require.Contains(t, problems[0], `cannot use auths["registry.example.com"] of Secret c: auth: it is not base64`)
	require.Contains(t, problems[1], "cannot read the registry credentials of Secret d")

	auths, problems = credentials.Lookup("docker.io/library/app", []credentials.Document{dockerConfigJSON, legacy})
	require.Empty(t, auths)
	require.Empty(t, problems)
	_, problems = credentials.Lookup("Not An Image", nil)
	require.Len(t, problems, 1)
}
