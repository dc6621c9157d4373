package kruise_test

import (
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"
	apiequality "k8s.io/apimachinery/pkg/api/equality"
	"sigs.k8s.io/randfill"

	"nodelet.dev/nodelet/internal/apis/kruise"
)

func TestDeepCopyKeepsEveryField(t *testing.T) {
	filler := randfill.NewWithSeed(1).NilChance(0).NumElements(1, 2).MaxDepth(8).SkipFieldsWithPattern(regexp.MustCompile("^ManagedFields$"))
	for range 20 {
		s, a := &kruise.SidecarSet{}, &kruise.AlphaSidecarSet{}
		filler.Fill(s)
		filler.Fill(a)
		require.True(t, apiequality.Semantic.DeepEqual(s, s.DeepCopyObject()))
		require.True(t, apiequality.Semantic.DeepEqual(a, a.DeepCopyObject()))
	}
}
