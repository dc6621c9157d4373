package node

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"nodelet.dev/nodelet/cmd/nodelet/internal/stream"
)

// confirm prompts for confirmation. It requires a terminal.
func confirm(ctx context.Context, in io.Reader, out io.Writer) (bool, error) {
	if stream.TerminalOf(in) == nil {
		return false, errors.New("nothing was changed: cannot prompt for confirmation without a terminal; use --yes")
	}
	fmt.Fprint(out, "Make these changes? [y/N] ")
	answers := make(chan string, 1)
	go func() { // may leak until exit, because a terminal read cannot be canceled
		line, _ := bufio.NewReader(io.LimitReader(in, 100)).ReadString('\n')
		answers <- line
	}()
	select {
	case <-ctx.Done():
		fmt.Fprintln(out)
		return false, errors.New("nothing was changed")
	case answer := <-answers:
		if !slices.Contains([]string{"y", "yes"}, strings.ToLower(strings.TrimSpace(answer))) {
			return false, errors.New("nothing was changed")
		}
		return true, nil
	}
}
