package access

import (
	"sync/atomic"
)

// health stores the last error that a listener reported.
type health struct{ lastErr atomic.Pointer[error] }

func (h *health) trackErrors(report func(error)) func(error) {
	return func(err error) {
		h.lastErr.Store(&err)
		report(err)
	}
}

// Problem returns why the listener cannot serve, or "".
func (h *health) Problem() string {
	if err := h.lastErr.Load(); err != nil && *err != nil {
		return (*err).Error()
	}
	return ""
}
