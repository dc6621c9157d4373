package wrap

import (
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestLine(t *testing.T) {
	for name, c := range map[string]struct{ prefix, text, want string }{
		"exact fit":          {"> ", "één two three four five", "> één two three four\n  five"},
		"empty":              {"> ", "", ">"},
		"long word":          {"> ", "a 123456789012345678901 b", "> a\n  123456789012345678901\n  b"},
		"repeated spaces":    {"> ", "a   b 123456789012   c", "> a   b 123456789012\n  c"},
		"color":              {"\x1b[31m>\x1b[0m ", "one two three four five", "\x1b[31m>\x1b[0m one two three four\n  five"},
		"several lines":      {"> ", "one two three four five\nsix", "> one two three four\n  five\n  six"},
		"manifest":           {"> ", "use:\n  command: [one, two, three]", "> use:\n    command: [one, two, three]"},
		"short code":         {"> ", "one two three `four five`", "> one two three\n  `four five`"},
		"quoted message":     {"> ", "`one two three four five` six `a`", "> `one two three\n  four five` six `a`"},
		"unmatched backtick": {"> ", "one two three `for five", "> one two three `for\n  five"},
	} {
		t.Run(name, func(t *testing.T) { require.Equal(t, c.want, Line(c.prefix, "  ", c.text, 20)) })
	}
}

// At a width of 1, each line is a piece that is never broken. A "|" in a case separates these pieces.
func TestCommandsStayOnOneLine(t *testing.T) {
	for _, pieces := range []string{
		"stale;|run|nodelet restart deployment/web",
		"see|nodelet help applying",
		"run|systemctl reload nodelet,|or|wait",
		"nodelet|does|not|build;|nodelet|restarts|pods",
		"restart|nodelet|when|idle",
		"use|nodelet stop web && nodelet start web|and|wait",
		"see|nodelet status|and|nodelet logs web -c a",
		"nodelet status shows|the|error",
		"unpin|it|(nodelet images unpin a:1)|first",
		"run|sudo nodelet exec -it web -- sh.|Then|exit",
		"sysctl -w net.ipv4.ip_forward=1|#|to|keep|this",
		"ufw route allow in on cni0 from 10.88.0.0/16 to any",
		"run|`nodelet delete pod/a`,|or|`curl -s localhost`|now",
		"set|`limits: {memory: 1Gi}`|there",
	} {
		require.Equal(t, strings.ReplaceAll(pieces, "|", "\n"), Line("", "", strings.ReplaceAll(pieces, "|", " "), 1))
	}
}

// Wrapping loses no word, breaks no command, and exceeds the width only for one word or one command.
func TestRandomMessages(t *testing.T) {
	prose := strings.Fields("nodelet has pods é deployment/web registry.example.com/shop/web:1.4.2 (twice) failed:")
	commands := []string{"nodelet restart deployment/web -n shop;", "systemctl reload nodelet,", "`nodelet apply -f a.yaml`"}
	for seed := range uint64(2000) {
		rng := rand.New(rand.NewPCG(seed, 0))
		pieces := make([]string, 1+rng.IntN(30))
		for i := range pieces {
			pieces[i] = prose[rng.IntN(len(prose))]
			if rng.IntN(5) == 0 {
				pieces[i] = commands[rng.IntN(len(commands))]
			}
		}
		text, width := strings.Join(pieces, " "), 1+rng.IntN(100)
		require.Equal(t, "Note: "+text, Labeled("Note:", text, 0), "seed %d", seed)
		got := Labeled("Note:", text, width)
		require.Equal(t, "Note: "+text, strings.ReplaceAll(got, "\n      ", " "), "seed %d", seed)
		for _, command := range commands {
			require.Equal(t, strings.Count(text, command), strings.Count(got, command), "seed %d", seed)
		}
		for line := range strings.SplitSeq(got, "\n") {
			if columns(line) > width {
				require.Contains(t, pieces, line[len("Note: "):], "seed %d", seed)
			}
		}
	}
}
