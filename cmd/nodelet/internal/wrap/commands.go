package wrap

import (
	"slices"
	"strings"
)

// Lists of words, separated by spaces.
const (
	// programs are the other programs that messages tell the user to run.
	programs = "sudo systemctl journalctl sysctl kubectl helm kompose docker podman ctr crictl nft iptables ip6tables ufw firewall-cmd " +
		"chmod chown modprobe apt apt-get dnf"
	// subcommands distinguish the command "nodelet restart" from the sentence "nodelet restarts the pod".
	subcommands = "applications apply check claims completion config create debug delete diff docs drain events exec explain-support " +
		"help images kubeconfig logs port-forward restart rollout run services setup sidecarsets start status stop top undrain version"
	// proseWords show that the sentence has resumed. Words that a firewall rule can have, such as "to" and "on", are not among them.
	proseWords = "a after again all an and are as because before but does for if is it its no not only or so that the them then this " +
		"until when which with without"
)

// shortCodeMax is the length up to which any code in backticks stays on one line. Longer code is usually a quoted message.
const shortCodeMax = 40

func isOneOf(word, list string) bool {
	return slices.Contains(strings.Split(list, " "), word)
}

// unbreakable returns how many of the first words stay on one line, at least one. room is the width of an empty line.
func unbreakable(words []string, room int) int {
	if n := codeLength(words); n > 0 {
		code := strings.Join(words[:n], " ")
		isCommandOrManifest := beginsCommand(words) || strings.Contains(code, " -") || strings.Contains(code, "{")
		if isCommandOrManifest || columns(code) <= min(room, shortCodeMax) {
			return n
		}
		return 1
	}
	if beginsCommand(words) {
		return commandLength(words)
	}
	return 1
}

// codeLength returns the number of words up to the closing backtick, or 0 if the first word does not open code.
func codeLength(words []string) int {
	hasOddBackticks := func(word string) bool { return strings.Count(word, "`")%2 == 1 }
	isClosing := strings.HasSuffix(strings.TrimRight(words[0], clauseEnds), "`") // of code that was too long to keep whole
	if !hasOddBackticks(words[0]) || isClosing {
		return 0
	}
	if end := slices.IndexFunc(words[1:], hasOddBackticks); end >= 0 {
		return end + 2
	}
	return 0
}

// clauseEnds are the characters that end a clause if they end a word.
const clauseEnds = ",;:.?)"

func beginsCommand(words []string) bool {
	program := strings.TrimLeft(words[0], "(\"'`")
	if program == "nodelet" && len(words) > 1 {
		return strings.HasPrefix(words[1], "--") || isOneOf(strings.TrimRight(words[1], clauseEnds+"\"'`"), subcommands)
	}
	return isOneOf(program, programs)
}

// commandLength returns the number of words of a command without backticks. Nothing marks its end, so it extends to the end of the
// clause, or to a word that only prose has. That may include the verb in "nodelet status shows the error", which merely moves a break.
func commandLength(words []string) int {
	for n := 1; n < len(words); n++ {
		last, next := words[n-1], words[n]
		endsClause := strings.TrimRight(last, clauseEnds) != last
		beginsRemark := next == "" || next == "#" || strings.HasPrefix(next, "(")
		isFlagValue := len(last) == 2 && last[0] == '-' && last != "--" && len(next) == 1 // as in "-c a"
		isProse := isOneOf(strings.TrimRight(next, clauseEnds), proseWords) && !isFlagValue
		if endsClause || beginsRemark || isProse {
			return n
		}
	}
	return len(words)
}
