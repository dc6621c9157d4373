package logfile

// Last returns at most the final limit bytes of a log's last lines, using bounded memory. It returns fs.ErrNotExist if
// there is no segment.
func Last(path string, lines int64, limit int) (string, error) {
	keep := &lastBytes{limit: limit}
	err := Read(NewOutput(keep, nil, Options{LimitBytes: -1}), path, lines)
	return string(keep.bytes()), err
}

// lastBytes keeps the tail of its input.
type lastBytes struct {
	limit   int
	pending []byte // only the last limit bytes are used
}

func (l *lastBytes) Write(p []byte) (int, error) {
	l.pending = append(l.pending, p[max(len(p)-l.limit, 0):]...)
	if len(l.pending) > 8*l.limit {
		l.pending = append(l.pending[:0], l.bytes()...)
	}
	return len(p), nil
}

func (l *lastBytes) bytes() []byte { return l.pending[max(len(l.pending)-l.limit, 0):] }
