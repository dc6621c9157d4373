package fakecri

import (
	"io"
	"slices"
	"sync"
)

// broadcaster copies a container's stdout or stderr to the attached clients.
type broadcaster struct {
	mu   sync.Mutex // guards list; not held during writes
	list []*attachedClient
}

type attachedClient struct{ to io.Writer }

// add attaches a client and returns a function that detaches it. It ignores a nil writer.
func (o *broadcaster) add(to io.Writer) (detach func()) {
	if to == nil {
		return func() {}
	}
	client := &attachedClient{to: to}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.list = append(o.list, client)
	return func() { o.drop(client) }
}

func (o *broadcaster) drop(client *attachedClient) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.list = slices.DeleteFunc(slices.Clone(o.list), func(other *attachedClient) bool { return other == client })
}

// write sends text to all clients. A slow client blocks the program, like a pipe, and a failed one is detached.
func (o *broadcaster) write(text string) {
	o.mu.Lock()
	list := o.list
	o.mu.Unlock()
	for _, client := range list {
		if _, err := io.WriteString(client.to, text); err != nil {
			o.drop(client)
		}
	}
}
