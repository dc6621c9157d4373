package enforcer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"os/exec"
	"slices"
	"time"

	"github.com/google/nftables"
	"golang.org/x/sys/unix"
	"k8s.io/klog/v2"
	"sigs.k8s.io/knftables"

	"nodelet.dev/nodelet/internal/network"
	"nodelet.dev/nodelet/internal/network/policies"
)

// Filter programs the kernel. Only Watch and Check are safe for concurrent use.
type Filter interface {
	// Exists reports whether an earlier agent has left rules.
	Exists() bool
	// Apply atomically replaces the rules. dns is the address of the node's DNS server, if valid.
	Apply(ctx context.Context, rules policies.Rules, endpoints []policies.Endpoint, dns netip.Addr) error
	// Remove undoes Apply.
	Remove(ctx context.Context, endpoints []policies.Endpoint) error
	// Watch calls changed whenever the rules may have been modified, until ctx ends. The next Apply repairs them.
	Watch(ctx context.Context, changed func())
	// Check returns why Apply would fail, if that is known in advance. It changes nothing.
	Check(ctx context.Context) error
}

// Table is the Filter of the real machine.
type Table struct {
	name    string
	nft     knftables.Interface // nil until nftables has been opened
	tracker network.TableTracker
	// chains and sets are the table's contents, or nil if those are unknown.
	chains map[string][]string
	sets   map[string]addressSet
	// bridges were found by the last Apply that found any.
	bridges []string
}

// NewTable returns the table of the agent whose Services are in servicesTable.
func NewTable(servicesTable string) *Table { return &Table{name: servicesTable + "-policies"} }

// Exists implements Filter.
func (t *Table) Exists() bool {
	_, err := new(nftables.Conn).ListTableOfFamily(t.name, nftables.TableFamilyINet)
	return err == nil
}

// Apply implements Filter. It writes the rules even if some packets bypass them.
func (t *Table) Apply(ctx context.Context, rules policies.Rules, endpoints []policies.Endpoint, dns netip.Addr) error {
	bridges, bypass := findBridges(endpoints)
	r := &ruleset{Rules: rules, dns: dns, bridges: bridges, families: []family{ipv4}}
	if slices.ContainsFunc(endpoints, func(e policies.Endpoint) bool { return ipv6.has(e.Address) }) {
		r.families = append(r.families, ipv6)
	}
	if err := t.write(ctx, r); err != nil || len(bridges) == 0 {
		return cmp.Or(err, bypass)
	}
	t.bridges = bridges
	errs := []error{bypass, loadBridgeFilter(ctx, bridgeSettings)}
	for _, name := range bridges {
		errs = append(errs, setFiltering(name, true)) // each time, because the bridge may be new
	}
	return cmp.Or(errs...)
}

// Remove implements Filter.
func (t *Table) Remove(ctx context.Context, endpoints []policies.Endpoint) error {
	if !t.Exists() {
		return nil
	}
	bridges, _ := findBridges(endpoints) // those that an earlier agent has switched on
	for _, name := range slices.Concat(bridges, t.bridges) {
		if err := setFiltering(name, false); err != nil { // without policies, that only costs time
			klog.ErrorS(err, "Cannot stop filtering a bridge")
		}
	}
	t.bridges, t.chains = nil, nil
	return t.run(ctx, func(tx *knftables.Transaction) { tx.Delete(&knftables.Table{}) })
}

// write changes only the elements of sets if the rules are the same. If that fails, it replaces everything.
func (t *Table) write(ctx context.Context, r *ruleset) error {
	chains := r.chains()
	if maps.EqualFunc(chains, t.chains, slices.Equal) && !t.tracker.NeedsRepair() &&
		t.run(ctx, func(tx *knftables.Transaction) { writeElements(tx, r.sets, t.sets) }) == nil {
		t.sets = r.sets
		return nil
	}
	t.chains = nil
	err := t.run(ctx, func(tx *knftables.Transaction) {
		oldSets, _ := t.nft.List(ctx, "sets") // there may be no table yet
		writeRules(tx, chains, r.sets, oldSets)
		writeElements(tx, r.sets, nil)
	})
	if err == nil {
		t.chains, t.sets = chains, r.sets
	}
	return err
}

// run commits a transaction, unless it is empty.
func (t *Table) run(ctx context.Context, write func(*knftables.Transaction)) (err error) {
	if t.nft == nil {
		if t.nft, err = t.open(); err != nil {
			return err
		}
	}
	tx, began := t.nft.NewTransaction(), time.Now()
	write(tx)
	if tx.NumOperations() == 0 {
		return nil
	}
	if err := t.tracker.Run(ctx, t.nft, tx); err != nil {
		return fmt.Errorf("nft has not applied the rules: %w", cmp.Or(ctx.Err(), err))
	}
	klog.V(2).InfoS("Applied the rules of NetworkPolicies", "took", time.Since(began))
	return nil
}

func (t *Table) open() (knftables.Interface, error) {
	nft, err := knftables.New(knftables.InetFamily, t.name)
	if errors.Is(err, exec.ErrNotFound) {
		return nil, errors.New("the program nft is missing; install the package nftables")
	} else if err != nil {
		return nil, fmt.Errorf("nftables does not work on this machine: %w", err)
	}
	return nft, nil
}

// Watch implements Filter.
func (t *Table) Watch(ctx context.Context, changed func()) {
	t.tracker.Watch(ctx, unix.NFPROTO_INET, t.name, changed)
}

// Check implements Filter.
func (t *Table) Check(ctx context.Context) error {
	if _, err := t.open(); err != nil {
		return err
	}
	return canLoadBridgeFilter(ctx, bridgeSettings)
}
