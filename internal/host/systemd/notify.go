package systemd

import (
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"
	"k8s.io/klog/v2"
)

// Notifier sends sd_notify messages to NOTIFY_SOCKET, which may be abstract (@name). Without that variable, its methods
// do nothing. It is safe for concurrent use.
type Notifier struct {
	watchdog time.Duration

	mu     sync.Mutex // guards the fields below
	status string     // last status sent
	failed bool       // the last send failed
}

// New reads WATCHDOG_USEC and WATCHDOG_PID. It fails if they are invalid, because systemd would kill a daemon that
// ignored them.
func New() (*Notifier, error) {
	interval, err := daemon.SdWatchdogEnabled(false)
	if err != nil {
		return nil, fmt.Errorf("cannot read the watchdog interval from WATCHDOG_USEC and WATCHDOG_PID, which the service manager sets: %w", err)
	}
	return &Notifier{watchdog: interval}, nil
}

// Ready reports that startup or a reload is complete.
func (n *Notifier) Ready() { n.send(daemon.SdNotifyReady) }

// Reloading reports the start of a reload. Type=notify-reload needs the timestamp to distinguish it from earlier ones.
func (n *Notifier) Reloading() {
	n.send(daemon.SdNotifyReloading + "\n" + daemon.SdNotifyMonotonicUsec())
}

// Stopping reports that the daemon is shutting down.
func (n *Notifier) Stopping() { n.send(daemon.SdNotifyStopping) }

// Status sets the unit's status line, if it has changed.
func (n *Notifier) Status(text string) {
	// The protocol has no quoting, so a newline would start another message.
	text = strings.Join(strings.Fields(text), " ")
	n.mu.Lock()
	same := n.status == text
	n.status = text
	n.mu.Unlock()
	if !same {
		n.send("STATUS=" + text)
	}
}

// send logs only the first of consecutive failures.
func (n *Notifier) send(state string) {
	_, err := daemon.SdNotify(false, state)
	n.mu.Lock()
	initial := err != nil && !n.failed
	n.failed = err != nil
	n.mu.Unlock()
	if initial {
		klog.ErrorS(err, "Cannot notify systemd; it may restart the agent", "message", state)
	}
}
