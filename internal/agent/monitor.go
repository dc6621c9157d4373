package agent

import (
	"context"
	"net/http"
	"slices"
	"time"

	"k8s.io/klog/v2"

	"nodelet.dev/nodelet/internal/agent/introspection"
	"nodelet.dev/nodelet/internal/agent/listeners"
	"nodelet.dev/nodelet/internal/agent/notify"
	"nodelet.dev/nodelet/internal/agent/problems"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/apis/apps"
	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/network/proxy"
	"nodelet.dev/nodelet/internal/store"
)

const (
	// monitorPeriod is how often the problems are listed without a request.
	monitorPeriod = 10 * time.Second
	// listenersTimeout limits one check of all Services, so that a runtime which hangs does not delay the message about it.
	listenersTimeout = 3 * time.Second
	// recheckPeriod is how often open ports are checked again while there are problems, whose text may say that an application serves.
	recheckPeriod = time.Minute
	// remeasureTime is how long the first message waits for a problem of the previous agent to show again.
	remeasureTime = time.Minute
	// podStartTime is how long the pods may take to start after a reboot, before they confirm an outage that the previous agent saw.
	podStartTime = time.Minute
)

// storedProblems lets the next agent announce the end of a problem, and not its beginning once more.
const storedProblems store.Value[[]agentapi.Problem] = "problems"

// monitor keeps the list of problems current, and passes it to the senders. It does not use the sync loop.
type monitor struct {
	view      *introspection.View
	store     *store.Store
	listeners *listeners.Checker
	services  *proxy.Proxy
	host      *hostChecker // nil in a cluster
	senders   []*notify.Sender
}

func newMonitor(view *introspection.View, c *components, overrides hostOverrides) *monitor {
	confirmed, err := storedProblems.Load(c.Store)
	if err != nil {
		klog.ErrorS(err, "Cannot load the list of problems")
	}
	view.ContinueProblems(confirmed)
	notifications := newSender(view, "notificationURL", overrides.httpTransport, func() notify.Receiver {
		settings := view.Current.Load()
		return notify.Receiver{URL: settings.NotificationURL, Header: settings.NotificationURLHeader}
	})
	notifications.Problems = func() []problems.Notice { // if this problem arrived, it would be over
		if len(view.Notices()) > 0 {
			view.Problems() // a delayed message must not describe the last period
		}
		isOwnFailure := func(n problems.Notice) bool { return n.Confirmed.Kind == apps.ProblemNotificationsFailing }
		return slices.DeleteFunc(view.Notices(), isOwnFailure)
	}
	view.Notifications = notifications.Delivery
	heartbeats := newSender(view, "heartbeatURL", overrides.httpTransport, func() notify.Receiver {
		settings := view.Current.Load()
		return notify.Receiver{URL: settings.HeartbeatURL, Header: settings.HeartbeatURLHeader}
	})
	heartbeats.Period, heartbeats.Inventory = notify.HeartbeatPeriod, view.Inventory

	checker := &listeners.Checker{
		Services: c.Services.States, RunningContainers: c.runningContainers, Listeners: c.Listeners.Listeners, Watcher: c.Listeners,
	}
	return &monitor{
		view: view, store: c.Store.Async(), listeners: checker, services: c.Services, host: newHostChecker(view, c, overrides),
		senders: []*notify.Sender{notifications, heartbeats},
	}
}

func newSender(view *introspection.View, setting string, transport http.RoundTripper, receiver func() notify.Receiver) *notify.Sender {
	return &notify.Sender{
		Setting: setting, Node: view.NodeInfo.Name, Receiver: receiver, Problems: view.Notices, Transport: transport,
		Changed: view.Current.Notify(make(chan struct{}, 1)),
	}
}

// run updates the problems in each period. Its first signal makes the senders send.
func (m *monitor) run(ctx context.Context) error {
	saved, isStarting := m.view.Notices(), true
	var recheckedAt time.Time
	for host.Sleep(ctx, monitorPeriod) {
		m.checkListeners(ctx)
		m.checkHost(ctx)
		if len(m.view.Problems()) > 0 && time.Since(recheckedAt) >= recheckPeriod {
			recheckedAt = time.Now()
			m.listeners.ForgetListeners()
			m.checkListeners(ctx)
			m.view.Problems()
		}
		notices := m.view.Notices()
		if !slices.EqualFunc(saved, notices, isSameConfirmed) && m.save(notices) {
			saved = notices
		}
		isStarting = isStarting && slices.ContainsFunc(notices, m.delaysFirstMessage)
		if isStarting {
			continue
		}
		for _, s := range m.senders {
			host.Notify(s.Changed)
		}
	}
	return nil
}

// delaysFirstMessage reports whether a stored problem has yet to be measured again. After a reboot, a healthy application is down for
// a moment, and a crash loop looks healthy for a moment.
func (m *monitor) delaysFirstMessage(n problems.Notice) bool {
	measuredFor := m.view.Uptime()
	if n.Confirmed.Down {
		measuredFor -= podStartTime
	}
	return measuredFor < 0 || measuredFor < remeasureTime && (n.IsChanging() || n.IsUndecided)
}

// checkHost also reports the Services of local manifests in a cluster, because the cluster's monitoring does not know them.
func (m *monitor) checkHost(ctx context.Context) {
	var faults problems.Network
	if m.host != nil {
		faults = m.host.check(ctx)
	}
	faults.Services, faults.ServicesError = m.services.Outages()
	m.view.SetNetworkFaults(faults)
}

func (m *monitor) checkListeners(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, listenersTimeout)
	defer cancel()
	m.view.SetClosedServices(m.listeners.Check(ctx))
}

// isSameConfirmed ignores the cause, so that a crash loop writes nothing to the disk.
func isSameConfirmed(a, b problems.Notice) bool {
	return problems.KeyOf(&a.Confirmed) == problems.KeyOf(&b.Confirmed) && !problems.IsNews(&a.Confirmed, &b.Confirmed)
}

func (m *monitor) save(notices []problems.Notice) (ok bool) {
	var confirmed []agentapi.Problem
	for _, n := range notices {
		confirmed = append(confirmed, n.Confirmed)
	}
	return storedProblems.Save(m.store, confirmed) == nil
}

// failures returns a warning for each URL that does not take messages.
func (m *monitor) failures() (warnings []string) {
	for _, s := range m.senders {
		if failure := s.Delivery().Failure; failure != "" {
			warnings = append(warnings, failure)
		}
	}
	return warnings
}
