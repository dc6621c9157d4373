package access

import (
	"sync/atomic"
)

// health remembers the last report of a listener.
type health struct{ lastErr atomic.Pointer[error] }

func (h *health) recording(report func(error)) func(error) {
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
