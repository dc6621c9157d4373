package node

import (
	"fmt"
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/pod"
	"nodelet.dev/nodelet/internal/test/clitest"
)

func TestClaimsDeleteLimitsTheSurvivingSecretsThatItNames(t *testing.T) {
	var secrets []apps.Key
	for i := range survivingSecretsMax + 3 {
		for _, namespace := range []string{"other", "shop"} {
			secrets = append(secrets, apps.Key{Kind: "Secret", NamespacedName: pod.ParseKey(fmt.Sprintf("%s/s%d", namespace, i))})
		}
	}
	notes := survivingSecretNotes(secrets, []*agentapi.ClaimState{{Namespace: "shop", Name: "a"}, {Namespace: "shop", Name: "b"}})
	require.Len(t, notes, survivingSecretsMax+1)
	require.Contains(t, notes[1], "nodelet delete shop/secret/s1")
	require.Contains(t, notes[survivingSecretsMax], "and 3 more")
}

func TestClaimsWrapOnlyOnATerminal(t *testing.T) {
	clitest.RequireWrapsOnlyOnTerminal(t, func(w io.Writer, text string) error { return printClaims(w, agentapi.ClaimList{Warning: text}) })
}
