package pod

import (
	"strings"
	"unicode/utf8"
)

// Limits of termination messages.
const (
	MessageFileBytes = 4096 // tail of the termination message file
	MessageLogBytes  = 2048 // tail of the log, for FallbackToLogsOnError
	MessageLogLines  = 80
	// PodMessageBytes is the total for a pod, divided equally among its containers.
	PodMessageBytes = 12 << 10
)

// LastBytes returns at most the last limit bytes of text, starting at a rune boundary. It replaces invalid UTF-8, which
// a status cannot hold.
func LastBytes(text string, limit int) string {
	text = strings.ToValidUTF8(tailBytes(text, limit), string(utf8.RuneError))
	return tailBytes(text, limit)
}

// tailBytes returns the last limit bytes of text, without a leading partial rune.
func tailBytes(text string, limit int) string {
	if len(text) <= limit {
		return text
	}
	text = text[len(text)-max(limit, 0):]
	for i := 1; i < utf8.UTFMax && text != "" && !utf8.RuneStart(text[0]); i++ {
		text = text[1:]
	}
	return text
}
