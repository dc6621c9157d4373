package apps_test

import (
	"os"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"

	"nodelet.dev/nodelet/internal/apis/apps"
)

func TestEveryKindOfProblemHasARowAndIsInTheManual(t *testing.T) {
	for path, pattern := range map[string]string{
		"problem_kinds.go":          `(?m)^\tProblem\w+ += "(\w+)"$`,
		"../../../docs/problems.md": "(?m)^\\| `([A-Z]\\w+)` \\|",
	} {
		text, err := os.ReadFile(path)
		require.NoError(t, err)
		var kinds []string
		for _, match := range regexp.MustCompile(pattern).FindAllSubmatch(text, -1) {
			kinds = append(kinds, string(match[1]))
		}
		require.ElementsMatch(t, apps.ProblemKinds(), kinds, path)
	}
}

// A row without a rank would be the most urgent problem.
func TestEveryKindOfProblemHasItsOwnRank(t *testing.T) {
	kindOfRank := map[int]string{}
	for _, kind := range apps.ProblemKinds() {
		rank := apps.ProblemRank(kind)
		require.Positive(t, rank, kind)
		require.Empty(t, kindOfRank[rank], "%s has the same rank", kind)
		kindOfRank[rank] = kind
	}
}
