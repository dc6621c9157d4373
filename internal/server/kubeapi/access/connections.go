package access

import (
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"sync"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
)

// maxPending limits the unauthenticated connections of a listener.
const maxPending = 512

// connectionLimiter limits the connections of each client, so that none can lock out another. A connection is pending until
// its first authenticated request, and counts against its source address. After that it counts against its user.
type connectionLimiter struct {
	net.Listener
	// limit applies to each source address and to each user.
	limit int
	// allowsSource, if set, selects the source addresses that may connect.
	allowsSource func(netip.Addr) bool

	mu       sync.Mutex    // guards the fields below, and connection.user
	pending  []*connection // oldest first
	bySource map[netip.Addr]int
	byUser   map[User]int
}

type connection struct {
	net.Conn
	owner  *connectionLimiter
	source netip.Addr
	user   *User
}

// localAddr links a request to its connection, through [http.LocalAddrContextKey].
type localAddr struct {
	net.Addr
	conn *connection
}

func (c *connection) LocalAddr() net.Addr { return localAddr{c.Conn.LocalAddr(), c} }

func (c *connection) Close() error {
	l := c.owner
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.dropPending(c) && c.user != nil {
		if l.byUser[*c.user]--; l.byUser[*c.user] == 0 {
			delete(l.byUser, *c.user)
		}
		c.user = nil
	}
	return c.Conn.Close()
}

// limitConnections returns the listener wrapper that serveAs requires.
func limitConnections(limit int, allowsSource func(netip.Addr) bool) func(net.Listener) net.Listener {
	return func(l net.Listener) net.Listener {
		return &connectionLimiter{Listener: l, limit: limit, allowsSource: allowsSource, bySource: map[netip.Addr]int{}, byUser: map[User]int{}}
	}
}

func (l *connectionLimiter) Accept() (net.Conn, error) {
	for {
		raw, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		remote, _ := netip.ParseAddrPort(raw.RemoteAddr().String()) // the listener is TCP
		if l.allowsSource != nil && !l.allowsSource(remote.Addr()) {
			_ = raw.Close()
			continue
		}
		c := &connection{Conn: raw, owner: l, source: remote.Addr()}
		l.addPending(c)
		return c, nil
	}
}

// addPending makes room by closing the oldest pending connection of the busiest source. Refusing the new one instead
// would let idle sockets lock out every user at the same address.
func (l *connectionLimiter) addPending(c *connection) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.pending = append(l.pending, c)
	if l.bySource[c.source]++; l.bySource[c.source] <= l.limit && len(l.pending) <= maxPending {
		return
	}
	oldest := slices.MaxFunc(l.pending, func(a, b *connection) int { return l.bySource[a.source] - l.bySource[b.source] })
	l.dropPending(oldest)
	_ = oldest.Conn.Close()
}

// dropPending reports whether c was pending. The caller must hold mu.
func (l *connectionLimiter) dropPending(c *connection) bool {
	i := slices.Index(l.pending, c)
	if i < 0 {
		return false
	}
	l.pending = slices.Delete(l.pending, i, i+1)
	if l.bySource[c.source]--; l.bySource[c.source] == 0 {
		delete(l.bySource, c.source)
	}
	return true
}

// assign counts a pending connection against a user. It returns false if that user has too many.
func (l *connectionLimiter) assign(c *connection, user User) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if c.user == nil && l.byUser[user] < l.limit && l.dropPending(c) {
		c.user = &user
		l.byUser[user]++
	}
	return c.user != nil
}

// serveAs serves an authenticated request within the connection limit of its user.
func serveAs(user User, next http.Handler, w http.ResponseWriter, r *http.Request) {
	local, _ := r.Context().Value(http.LocalAddrContextKey).(localAddr)
	if l := local.conn.owner; !l.assign(local.conn, user) {
		w.Header().Set("Retry-After", "1")
		refuse(w, apierrors.NewTooManyRequests(fmt.Sprintf("%s already has %d connections; close some", user.Name, l.limit), 1))
		return
	}
	next.ServeHTTP(w, r.WithContext(WithUser(r.Context(), user)))
}

// refuse sends a Status and closes the connection.
func refuse(w http.ResponseWriter, err *apierrors.StatusError) {
	status := err.Status()
	status.APIVersion, status.Kind = "v1", "Status"
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Connection", "close")
	w.WriteHeader(int(status.Code))
	_ = json.NewEncoder(w).Encode(status) // the client may be gone
}
