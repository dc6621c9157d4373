// Package notify posts the list of problems to a URL. It sends the state and keeps no queue, so after an outage the receiver gets
// only the current list.
package notify

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"reflect"
	"strconv"
	"sync/atomic"
	"time"

	"k8s.io/klog/v2"
	"k8s.io/utils/ptr"

	"nodelet.dev/nodelet/internal/agent/problems"
	"nodelet.dev/nodelet/internal/apis/agentapi"
	"nodelet.dev/nodelet/internal/host"
	"nodelet.dev/nodelet/internal/host/backoff"
	"nodelet.dev/nodelet/internal/host/printable"
)

const (
	// HeartbeatPeriod is the interval of heartbeats.
	HeartbeatPeriod = 5 * time.Minute
	// reminderPeriod is how long a receiver goes without a message while problems remain.
	reminderPeriod = 24 * time.Hour
	// minInterval separates two requests. It is also the first delay after a failure, which doubles up to retryDelayMax.
	minInterval    = 30 * time.Second
	retryDelayMax  = 5 * time.Minute
	retryAfterMax  = 24 * time.Hour
	requestTimeout = 30 * time.Second
)

// Receiver is where messages go. Without a URL, nothing is sent.
type Receiver struct {
	URL    string
	Header http.Header
}

// Sender sends to one receiver.
type Sender struct {
	// Setting is the name of the URL in the configuration.
	Setting, Node string
	// Period, if set, is the interval of messages, whatever they say. Otherwise a message is sent when there is news.
	Period time.Duration
	// Receiver and Problems return the current values, and Changed signals that either may have changed.
	Receiver func() Receiver
	Problems func() []problems.Notice
	Changed  chan struct{}
	// Inventory, if set, is part of each message, and its change cuts Period short.
	Inventory func() agentapi.Inventory
	// Transport may be nil.
	Transport http.RoundTripper

	delivery atomic.Pointer[problems.Delivery]
}

// Delivery returns whether the last requests have failed.
func (s *Sender) Delivery() problems.Delivery {
	return ptr.Deref(s.delivery.Load(), problems.Delivery{})
}

// Run sends until ctx is done. The first signal of Changed starts it.
func (s *Sender) Run(ctx context.Context) error {
	var (
		to       Receiver
		known    reported
		isDue    bool      // whether or not there is news
		sentAt   time.Time // of the last request
		delay    time.Duration
		failures int
		timer    <-chan time.Time
		// delivered is the inventory of the last request, unless that has failed: a change does not shorten the back-off.
		delivered *agentapi.Inventory
	)
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-s.Changed:
		case <-timer:
		}
		if next := s.Receiver(); !reflect.DeepEqual(next, to) {
			to, known, delivered, isDue, failures, delay = next, nil, nil, true, 0, 0
			s.delivery.Store(nil)
		}
		timer = nil
		if to.URL == "" {
			continue
		}
		n, inventory := known.compare(s.Problems()), s.currentInventory()
		if hasChanged(delivered, inventory) {
			delay = minInterval
		}
		wait := delay - time.Since(sentAt)
		if !isDue && !n.isDue {
			if len(n.unchanged)+len(n.changed) == 0 {
				continue
			}
			wait = reminderPeriod - time.Since(sentAt)
		}
		if wait <= 0 {
			delivered = inventory
			retryAfter, err := s.post(ctx, to, newMessage(s.Node, n, time.Now()).withInventory(inventory))
			if ctx.Err() != nil {
				return nil //nolint:nilerr // the agent is stopping, which is no failure of the receiver
			}
			sentAt, isDue, failures, delay = time.Now(), err != nil || s.Period > 0, s.count(to, failures, err), max(minInterval, s.Period)
			if err != nil {
				delivered, delay = nil, max(retryAfter, backoff.Delay(failures, minInterval, retryDelayMax))
			} else if s.Period == 0 { // each heartbeat is complete in itself
				known = n.after
			}
			wait = delay
		}
		timer = time.After(wait)
	}
}

func (s *Sender) currentInventory() *agentapi.Inventory {
	if s.Inventory == nil {
		return nil
	}
	return new(s.Inventory())
}

// count returns the number of failures in a row, and logs the first failure.
func (s *Sender) count(to Receiver, failures int, err error) int {
	if err == nil {
		s.delivery.Store(nil)
		return 0
	}
	next := problems.Delivery{Failure: fmt.Sprintf("cannot send to %s (%s): %v; retrying", s.Setting, printable.Host(to.URL), err)}
	if status, answered := errors.AsType[statusError](err); answered && status/100 == 4 {
		next.Refusals = s.Delivery().Refusals + 1
	}
	s.delivery.Store(&next)
	if failures == 0 {
		klog.ErrorS(err, "Cannot send the list of problems; retrying", "setting", s.Setting, "receiver", printable.Host(to.URL))
	}
	return failures + 1
}

// statusError is an HTTP status other than 2xx.
type statusError int

func (code statusError) Error() string {
	return fmt.Sprintf("the server answered %d %s", int(code), http.StatusText(int(code)))
}

// post sends one request. Its errors have neither the URL nor anything that the receiver has written.
func (s *Sender) post(ctx context.Context, to Receiver, m Message) (retryAfter time.Duration, err error) {
	body, err := m.encode()
	if err != nil {
		return 0, err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, to.URL, bytes.NewReader(body))
	if err != nil {
		return 0, printable.HTTPError(err)
	}
	request.Close = true // a NAT forgets a connection between two messages
	request.Header.Set("Content-Type", "application/json")
	host.SetHeader(request, to.Header)
	// A redirect would turn the POST into a GET, or take the headers to another host.
	client := http.Client{
		Transport: s.Transport, Timeout: requestTimeout,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	response, err := client.Do(request)
	if err != nil {
		return 0, printable.HTTPError(err)
	}
	_ = response.Body.Close() // the status is the whole answer
	if code := response.StatusCode; code/100 != 2 {
		return parseRetryAfter(response.Header.Get("Retry-After")), statusError(code)
	}
	return 0, nil
}

// parseRetryAfter reads seconds or a date. It returns 0 for anything else.
func parseRetryAfter(value string) time.Duration {
	if seconds, err := strconv.ParseUint(value, 10, 32); err == nil {
		return min(time.Duration(seconds)*time.Second, retryAfterMax)
	}
	if at, err := http.ParseTime(value); err == nil {
		return min(max(0, time.Until(at)), retryAfterMax)
	}
	return 0
}
