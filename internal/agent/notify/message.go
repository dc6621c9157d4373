package notify

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"nodelet.dev/nodelet/internal/agent/problems"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/host/printable"
)

// The limits keep a message below the 32 KiB that ntfy's templates read, and its text below Discord's 2000 characters.
const (
	problemsMax    = 20
	fieldBytesMax  = 300
	remedyBytesMax = 600
	// problemBytesMax limits the object, the cause and the remedy together.
	problemBytesMax = 1380
	textBytesMax    = 1900
)

// Message is the body of a request.
type Message struct {
	Node string `json:"node"`
	// Problems has the most urgent problems, and Total counts all.
	Problems []agentapi.Problem `json:"problems"`
	Total    int                `json:"total"`
	// Text says the same for people, beginning with what has changed.
	Text string `json:"text"`
	// Inventory is set in a heartbeat.
	Inventory *agentapi.Inventory `json:"inventory,omitempty"`
}

func newMessage(node string, n news, now time.Time) Message {
	all := slices.Concat(n.changed, n.unchanged)
	slices.SortFunc(all, problems.CompareUrgency)
	m := Message{Node: inert(node, fieldBytesMax), Problems: []agentapi.Problem{}, Total: len(all)}
	for _, p := range all[:min(len(all), problemsMax)] {
		m.Problems = append(m.Problems, withInertText(p))
	}
	if m.Total == 0 {
		m.Text = m.Node + " has no problems"
		return m
	}

	t := text{content: m.Node + headline(n, all)}
	for _, p := range n.changed {
		if !t.add(fullLine(p)) {
			t.addOrCount(shortLine(p, now))
		}
	}
	for _, p := range n.ended {
		t.addOrCount(fmt.Sprintf("- %s: %s is over.", inert(p.Object, fieldBytesMax), p.Kind))
	}
	if len(n.unchanged) > 0 && len(n.changed)+len(n.ended) > 0 {
		t.add("Reported earlier:")
	}
	for _, p := range n.unchanged {
		t.addOrCount(shortLine(p, now))
	}
	m.Text = t.content
	if t.omitted > 0 {
		m.Text += fmt.Sprintf("\n- and %d more; see nodelet status --problems", t.omitted)
	}
	return m
}

// headline follows the node's name in the first line. A phone may show nothing else, so it names the most urgent change.
func headline(n news, all []agentapi.Problem) string {
	present := slices.DeleteFunc(slices.Clone(all), func(p agentapi.Problem) bool { return p.SeemsOver })
	count := printable.Count(len(present), "problem")
	outage := ""
	if len(present) > 0 && present[0].Down {
		outage = ", and " + inert(present[0].Object, fieldBytesMax) + " is still down"
	}
	switch {
	case len(present) == 0:
		return " seems to have recovered"
	case len(n.changed) > 0 && n.changed[0].Down:
		return ": " + inert(n.changed[0].Object, fieldBytesMax) + " is down"
	case n.isFirst:
		return " has " + count
	case len(n.changed) > 0 && !n.changed[0].SeemsOver:
		return ": " + inert(n.changed[0].Object, fieldBytesMax) + " has a problem"
	case len(n.changed)+len(n.ended) > 0:
		return " has " + count + " left" + outage
	}
	return " still has " + count + outage + "; see nodelet status --problems"
}

func fullLine(p agentapi.Problem) string {
	if p = withInertText(p); p.SeemsOver {
		return fmt.Sprintf("- %s: %s seems to be over.", p.Object, p.Kind)
	}
	return fmt.Sprintf("- %s: %s. Next: %s", p.Object, p.Cause, p.Remedy) // a full stop would be pasted with a command
}

func shortLine(p agentapi.Problem, now time.Time) string {
	if p.SeemsOver {
		return fullLine(p)
	}
	line := fmt.Sprintf("- %s: %s, %s", inert(p.Object, fieldBytesMax), p.Kind, p.DescribeDuration(now))
	if p.Down {
		return line + "; it is down."
	}
	return line + "."
}

// text collects lines up to textBytesMax.
type text struct {
	content string
	omitted int
}

func (t *text) add(line string) (fits bool) {
	if fits = len(t.content)+len(line) < textBytesMax; fits {
		t.content += "\n" + line
	}
	return fits
}

func (t *text) addOrCount(line string) {
	if !t.add(line) {
		t.omitted++
	}
}

// withInertText returns a problem as a notification has it. Its commands still work when they are pasted.
func withInertText(p agentapi.Problem) agentapi.Problem {
	if inert(p.Remedy, remedyBytesMax) != p.Remedy { // a command with an altered path could do something else
		p.Remedy = "see nodelet status --problems"
	}
	p.Object, p.Detail = inert(p.Object, fieldBytesMax), ""
	p.Cause = inertClauses(p.Cause, problemBytesMax-len(p.Object)-len(p.Remedy))
	return p
}

// inertClauses is like inert, but shortens a line by whole clauses if it can, because a clause may end with a command.
func inertClauses(line string, bytesMax int) string {
	short := inert(line, bytesMax)
	if end := strings.LastIndex(short, "; "); end > 0 && short != inert(line, math.MaxInt) {
		return short[:end]
	}
	return short
}

// inert returns a short line that no chat reads as a mention or a link, such as @all or <!channel>. Anybody who can add a file
// chooses its name. The line has no character that grows when it is encoded as JSON.
//
// Two sequences that advice needs stay as they are, because they mean nothing to a chat: the shell's && and the @ of a digest.
func inert(line string, bytesMax int) string {
	line = strings.NewReplacer(
		" && ", " && ", "@sha256:", "@sha256:",
		"@", "(at)", "<", "(", ">", ")", "[", "(", "]", ")", "&", "+", `"`, "'", `\`, "/",
	).Replace(printable.Line(line))
	return strings.ToValidUTF8(line[:min(len(line), bytesMax)], "")
}

// encode returns the body of a request. Unlike json.Marshal, it leaves an ampersand as it is.
func (m Message) encode() ([]byte, error) {
	var body bytes.Buffer
	encoder := json.NewEncoder(&body)
	encoder.SetEscapeHTML(false)
	err := encoder.Encode(m)
	return bytes.TrimSuffix(body.Bytes(), []byte("\n")), err
}
