package proxy

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"time"

	"github.com/google/nftables"
	"golang.org/x/sys/unix"
	"k8s.io/klog/v2"
	"sigs.k8s.io/knftables"

	"nodelet.dev/nodelet/internal/network"
	"nodelet.dev/nodelet/internal/network/services"
)

// nftTimeout bounds a call of nft.
const nftTimeout = 10 * time.Second

// errNFTTimeout does not mean that the rules were rejected: on a slow host, the first call after a boot waits for
// kernel modules.
var errNFTTimeout = fmt.Errorf("cannot apply the Service rules: nft did not finish within %s", nftTimeout)

// Table is the nftables table of all Services. Only Watch is safe for concurrent use.
type Table struct {
	name string
	nft  knftables.Interface // nil while nftables is unavailable
	// openErr is the error of the last attempt to open nftables.
	openErr         error
	lastOpenAttempt time.Time
	// applied is the text of the last applied transaction, or "" if the table's state is unknown.
	applied string
	flows   udpFlows
	routes  fallbackRoutes
	dns     DNSRoute
	access  Access
	// refused are the optional rules that the kernel has refused.
	refused []string
	tracker network.TableTracker
}

// NewTable does not touch nftables before the first Apply.
func NewTable(name string) *Table { return &Table{name: name} }

// SetDNS implements Rules.
func (t *Table) SetDNS(r DNSRoute) {
	t.flows.dirty = t.flows.dirty || r.LinkIndex != t.dns.LinkIndex || r.Fallback != t.dns.Fallback
	t.dns, t.flows.dns = r, r.Address
}

// SetAccess implements Rules.
func (t *Table) SetAccess(a Access) { t.access = a }

// Apply implements Rules. The update is atomic, and established connections keep their endpoint.
func (t *Table) Apply(ctx context.Context, states []services.State) error {
	if err := t.open(); err != nil {
		return err
	}
	n := readNetwork(states)
	n.dns, n.access = t.dns, t.access
	if err := t.loadSupported(ctx, states, n, t.commit); err != nil {
		return err
	}
	if err := t.routes.update(t.name, states, t.dns.Address); err != nil {
		klog.ErrorS(err, "Cannot set the routes of Services; the machine reaches them only while it has a default route")
	}
	if err := t.flows.update(states); err != nil {
		klog.ErrorS(err, "Cannot clear stale UDP flows; clients that keep sending may not reach their Service")
	}
	return nil
}

// commit writes the table, unless the kernel already has these contents.
func (t *Table) commit(ctx context.Context, states []services.State, n topology) error {
	tx := t.nft.NewTransaction()
	write(tx, states, n)
	if t.applied == "" || t.tracker.NeedsRepair() {
		t.applied, t.flows.dirty = "", true
	}
	text, began := tx.String(), time.Now()
	if text == t.applied {
		return nil
	}
	if !t.update(ctx, states, n) {
		if err := t.run(ctx, tx); err != nil {
			t.applied = ""
			return err
		}
	}
	t.applied = text
	klog.V(2).InfoS("Applied the Service rules", "took", time.Since(began))
	return nil
}

// update rewrites the table in place. Recreating its chains and maps would refuse connections that arrive
// during the commit, and lose session affinity. It returns false if the table is missing, damaged or
// no longer needed: then the caller replaces it.
func (t *Table) update(ctx context.Context, states []services.State, n topology) bool {
	want := contentsOf(states, n)
	if len(want) == 0 {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, nftTimeout)
	defer cancel()
	existing, err := t.nft.ListAll(ctx)
	if err == nil {
		tx := t.nft.NewTransaction()
		want.update(tx, existing)
		err = t.run(ctx, tx)
	}
	if err != nil && !knftables.IsNotFound(err) {
		klog.ErrorS(err, "Cannot update the table of Services in place; replacing it")
	}
	return err == nil
}

// run commits a transaction.
func (t *Table) run(ctx context.Context, tx *knftables.Transaction) error {
	return callNFT(ctx, func(ctx context.Context, tx *knftables.Transaction) error { return t.tracker.Run(ctx, t.nft, tx) }, tx)
}

// callNFT runs or checks a transaction within nftTimeout.
func callNFT(ctx context.Context, call func(context.Context, *knftables.Transaction) error, tx *knftables.Transaction) error {
	ctx, cancel := context.WithTimeout(ctx, nftTimeout)
	defer cancel()
	err := call(ctx, tx)
	if err != nil && ctx.Err() != nil {
		return errNFTTimeout
	}
	return err
}

// Watch implements Rules.
func (t *Table) Watch(ctx context.Context, changed func()) {
	t.tracker.Watch(ctx, unix.NFPROTO_IPV4, t.name, changed)
}

// open initializes nft. A failure is cached for half a check period.
func (t *Table) open() error {
	if t.nft != nil || t.openErr != nil && time.Since(t.lastOpenAttempt) < checkPeriod/2 {
		return t.openErr
	}
	t.lastOpenAttempt = time.Now()
	t.nft, t.openErr = knftables.New(knftables.IPv4Family, t.name)
	switch {
	case t.openErr == nil:
		return nil
	case errors.Is(t.openErr, exec.ErrNotFound):
		t.openErr = errors.New("cannot apply the Service rules: the program nft is missing; install the package nftables")
	default:
		t.openErr = fmt.Errorf("cannot apply the Service rules: nftables does not work on this machine: %w", t.openErr)
	}
	t.nft = nil
	return t.openErr
}

// Check implements Rules.
func (t *Table) Check() network.OtherProxy {
	t.routes.installed = nil
	chains, err := network.IPv4Chains() // Apply reports the error
	if err == nil && !slices.ContainsFunc(chains, func(c *nftables.Chain) bool { return c.Table.Name == t.name }) {
		t.applied = ""
	}
	return network.FindOtherProxy(chains)
}
