package logfile

// Last returns the end of the log whose current file is path: what it shows of
// its last lines, and at most limit bytes of that. Of a line that is longer than
// that no more is held in memory. A log of which nothing is left is an error that
// is fs.ErrNotExist.
func Last(path string, lines int64, limit int) (string, error) {
	keep := &lastBytes{limit: limit}
	err := Read(NewOutput(keep, nil, Options{LimitBytes: -1}), path, lines)
	return string(keep.bytes()), err
}

// lastBytes keeps the end of what is written to it.
type lastBytes struct {
	limit int
	held  []byte // the end of it is what counts
}

func (l *lastBytes) Write(p []byte) (int, error) {
	l.held = append(l.held, p[max(len(p)-l.limit, 0):]...)
	if len(l.held) > 8*l.limit {
		l.held = append(l.held[:0], l.bytes()...)
	}
	return len(p), nil
}

func (l *lastBytes) bytes() []byte { return l.held[max(len(l.held)-l.limit, 0):] }
