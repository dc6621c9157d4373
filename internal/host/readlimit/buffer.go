package readlimit

// Buffer keeps the first Limit bytes that are written to it, such as the output of a program.
type Buffer struct {
	Limit int

	data      []byte
	truncated bool
}

// Write discards what exceeds the limit. It never fails, so that the program gets no SIGPIPE.
func (b *Buffer) Write(p []byte) (int, error) {
	kept := min(len(p), b.Limit-len(b.data))
	b.data = append(b.data, p[:kept]...)
	b.truncated = b.truncated || kept < len(p)
	return len(p), nil
}

// Bytes returns the bytes that were kept.
func (b *Buffer) Bytes() []byte { return b.data }

// Truncated reports whether any bytes were discarded.
func (b *Buffer) Truncated() bool { return b.truncated }
