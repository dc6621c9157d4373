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
func (b *broadcaster) add(to io.Writer) (detach func()) {
	if to == nil {
		return func() {}
	}
	client := &attachedClient{to: to}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.list = append(b.list, client)
	return func() { b.drop(client) }
}

func (b *broadcaster) drop(client *attachedClient) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.list = slices.DeleteFunc(slices.Clone(b.list), func(other *attachedClient) bool { return other == client })
}

// write sends text to all clients. A slow client blocks the program, like a pipe, and a client whose write fails is detached.
func (b *broadcaster) write(text string) {
	b.mu.Lock()
	list := b.list
	b.mu.Unlock()
	for _, client := range list {
		if _, err := io.WriteString(client.to, text); err != nil {
			b.drop(client)
		}
	}
}
